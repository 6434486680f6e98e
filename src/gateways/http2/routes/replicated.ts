/** The routes that submit, read and control replicated jobs and their schedules. */

import { Media } from '../../../../protocols/http2/constants.ts'
import { PARAMETERS, splitLimit } from '../../../../protocols/http2/query.ts'
import { fromSegment } from '../../../../protocols/http2/replicated-jobs.ts'
import { requireJob } from '../../../jobs/records.ts'
import {
  BOOLEAN,
  DATA,
  EVENTS,
  header,
  INTEGER,
  json,
  listOf,
  ok,
  PARTIAL,
  PROBLEM,
  record,
  ref,
  STRING
} from '../openapi/openapi-parts.ts'
import * as handlers from '../replicated/job-handlers.ts'
import { type JobHandler, optionsOf } from '../replicated/job-handlers.ts'
import type { Route, RouteDescription } from './route.ts'

const DONE = { 204: { description: 'Done' }, 409: { description: "The job's state forbids it", content: PROBLEM } }
const COUNTED = { 200: ok('The number of jobs', record({ count: INTEGER })) }
const CHANGED = { 200: ok('Whether the call changed anything', record({ changed: BOOLEAN })) }
const SCHEDULE = { 200: ok('The schedule', ref('Schedule')) }
const SUBMITTED = ok('Stored', ref('Submission'))

export const REPLICATED_ROUTES: readonly Route[] = [
  onJobs('GET', '/replicated/jobs', {
    id: 'listJobs',
    summary: 'List replicated jobs',
    query: PARAMETERS.list,
    responses: { 200: ok('A page of jobs, newest first', ref('JobPage')) },
    handle: handlers.list
  }),
  {
    method: 'POST',
    path: '/replicated/jobs/{agent}',
    decode: fromSegment,
    need: 'voters',
    delaysDrain: true,
    serve: ({ calls }, exchange, caller, { agent }) => calls.submit(exchange, caller, agent),
    api: {
      id: 'submitJob',
      summary: 'Submit a replicated job',
      query: PARAMETERS.submit,
      headers: [header('idempotency-key', 'The job id')],
      body: EVENTS,
      responses: {
        202: { ...SUBMITTED, headers: { location: { description: "The path of the job's record", schema: STRING } } },
        ...PARTIAL
      }
    }
  },
  onJobs('GET', '/replicated/jobs/{agent}/{id}', {
    id: 'getJob',
    summary: "Read a job's record",
    query: PARAMETERS.record,
    responses: { 200: ok('The record', ref('JobRecord')) },
    handle: (call) => requireJob(call.jobs, call.names, optionsOf(call))
  }),
  onJobs('GET', '/replicated/jobs/{agent}/{id}/result', {
    id: 'getJobResult',
    summary: "Wait for a job's result",
    headers: [header('prefer', 'wait=<seconds> bounds the wait. Default 20, at most 300')],
    responses: {
      200: { description: 'The result', content: { ...json({}), [Media.bytes]: {} } },
      202: ok('Not finished yet', ref('JobRecord')),
      409: { description: 'The job has failed or was cancelled', content: PROBLEM }
    },
    handle: handlers.result
  }),
  onJobs('GET', '/replicated/jobs/{agent}/{id}/events', {
    id: 'watchJob',
    summary: "Follow a job's progress and state",
    headers: [header('last-event-id', 'Resumes after this event, on any node')],
    responses: {
      200: { description: 'progress and state events, until the job finishes', content: { [Media.events]: {} } },
      204: { description: 'The client has already seen the final state' }
    },
    handle: handlers.events
  }),
  onJobs('POST', '/replicated/jobs/{agent}/{id}/notify/{name}', {
    id: 'notifyJob',
    summary: 'Send a job a notification',
    query: PARAMETERS.notify,
    headers: [
      header('idempotency-key', "The notification's id, if the query has none"),
      header('webhook-id', "The notification's id, if there is no other")
    ],
    body: { ...DATA, 'application/x-www-form-urlencoded': { schema: { type: 'object' } } },
    responses: {
      200: ok('The notification was stored, or need not be sent again', ref('NotifyReceipt')),
      404: { description: 'The job is unknown', content: PROBLEM },
      413: { description: 'The data exceeds 1 MiB', content: PROBLEM },
      429: { description: 'The job has too many unread notifications', content: PROBLEM }
    },
    handle: handlers.notify
  }),
  onJobs('POST', '/replicated/jobs/{agent}/{id}/cancel', {
    id: 'cancelJob',
    summary: 'Cancel a job and its descendants',
    responses: {
      200: ok(
        'The job had finished, so only descendants were cancelled',
        record({ state: STRING, descendantsCancelled: BOOLEAN })
      ),
      ...DONE
    },
    handle: (call) => handlers.change(call, 'cancel')
  }),
  onJobs('POST', '/replicated/jobs/{agent}/{id}/retry', {
    id: 'retryJob',
    summary: 'Queue a failed or cancelled job again',
    query: PARAMETERS.retry,
    responses: DONE,
    handle: (call) => handlers.change(call, 'retry')
  }),
  onJobs('GET', '/replicated/failures', {
    id: 'listFailures',
    summary: 'Group failed jobs',
    query: PARAMETERS.failures,
    responses: { 200: ok('The groups, largest first', record({ failures: listOf('JobFailureGroup') })) },
    handle: async (call) => ({ failures: await call.jobs.failures(optionsOf(call)) })
  }),
  onJobs('POST', '/replicated/retry-all', {
    id: 'retryAllJobs',
    summary: 'Queue failed or cancelled jobs again',
    query: PARAMETERS.retryAll,
    responses: COUNTED,
    handle: (call) => handlers.changeAll(call, 'retryAll')
  }),
  onJobs('POST', '/replicated/cancel-all', {
    id: 'cancelAllJobs',
    summary: 'Cancel unfinished jobs',
    query: PARAMETERS.cancelAll,
    responses: COUNTED,
    handle: (call) => handlers.changeAll(call, 'cancelAll')
  }),
  onJobs('POST', '/replicated/purge', {
    id: 'purgeJobs',
    summary: 'Delete finished jobs',
    query: PARAMETERS.purge,
    responses: COUNTED,
    handle: (call) => handlers.changeAll(call, 'purge')
  }),
  onJobs('GET', '/replicated/counts', {
    id: 'countJobs',
    summary: 'Count jobs by agent, state and tenant',
    responses: { 200: ok('The numbers for each agent', record({ counts: listOf('JobCounts') })) },
    handle: async ({ jobs, signal }) => ({ counts: await jobs.counts({ signal }) })
  }),
  onJobs('GET', '/replicated/limits', {
    id: 'listLimits',
    summary: 'List the limits',
    responses: { 200: ok('The limits with their use', record({ limits: listOf('JobLimit') })) },
    handle: async ({ jobs, signal }) => ({ limits: await jobs.limits({ signal }) })
  }),
  onJobs('PUT', '/replicated/limits', {
    id: 'putLimit',
    summary: 'Create or replace a limit',
    query: PARAMETERS.limit,
    responses: CHANGED,
    handle: async (call) => ({ changed: await call.jobs.limit(...splitLimit(optionsOf(call))) })
  }),
  onJobs('DELETE', '/replicated/limits', {
    id: 'deleteLimit',
    summary: 'Remove a limit',
    query: PARAMETERS.unlimit,
    responses: CHANGED,
    handle: async (call) => ({ changed: await call.jobs.unlimit(...splitLimit(optionsOf(call))) })
  }),
  onJobs('DELETE', '/replicated/holds', {
    id: 'liftHolds',
    summary: "End the holds of providers' 429s",
    query: PARAMETERS.liftHolds,
    responses: CHANGED,
    handle: async (call) => ({ changed: await call.jobs.liftHolds(...splitLimit(optionsOf(call))) })
  }),
  onJobs('GET', '/replicated/pauses', {
    id: 'listPauses',
    summary: 'List the pauses',
    responses: { 200: ok('The pauses', record({ pauses: listOf('JobPause') })) },
    handle: async ({ jobs, signal }) => ({ pauses: await jobs.pauses({ signal }) })
  }),
  onJobs('PUT', '/replicated/pauses/{agent}', {
    id: 'pauseJobs',
    summary: 'Start no more jobs of an agent',
    query: PARAMETERS.pause,
    responses: CHANGED,
    handle: async (call) => ({ changed: await call.jobs.pause(call.names.agent, optionsOf(call)) })
  }),
  onJobs('DELETE', '/replicated/pauses/{agent}', {
    id: 'resumeJobs',
    summary: 'End a pause',
    query: PARAMETERS.pause,
    responses: CHANGED,
    handle: async (call) => ({ changed: await call.jobs.resume(call.names.agent, optionsOf(call)) })
  }),
  onJobs('GET', '/replicated/schedules', {
    id: 'listSchedules',
    summary: 'List the recurring jobs',
    responses: { 200: ok('The schedules, sorted by name', record({ schedules: listOf('Schedule') })) },
    handle: async ({ jobs, signal }) => ({ schedules: await jobs.schedules({ signal }) })
  }),
  onJobs('POST', '/replicated/schedules/{name}/run', {
    id: 'runSchedule',
    summary: "Submit a schedule's job now",
    responses: { 202: SUBMITTED },
    handle: handlers.runSchedule
  }),
  onJobs('GET', '/replicated/schedules/{name}', {
    id: 'getSchedule',
    summary: 'Read a schedule',
    query: PARAMETERS.schedule,
    responses: SCHEDULE,
    handle: handlers.getSchedule
  }),
  onJobs('PUT', '/replicated/schedules/{name}', {
    id: 'putSchedule',
    summary: 'Create or replace a schedule',
    body: json(ref('ScheduleDefinition')),
    responses: SCHEDULE,
    handle: handlers.putSchedule
  }),
  onJobs('DELETE', '/replicated/schedules/{name}', {
    id: 'deleteSchedule',
    summary: 'Delete a schedule',
    responses: { 204: { description: 'Deleted' } },
    handle: handlers.deleteSchedule
  })
]

function onJobs(method: Route['method'], path: string, api: RouteDescription & { handle: JobHandler }): Route {
  const { handle, query: parameters = {} } = api
  return {
    method,
    path,
    decode: fromSegment,
    need: 'voters',
    delaysDrain: method !== 'GET',
    serve: ({ jobs, maxBytes }, exchange, caller, names) =>
      jobs.run(exchange, caller, async (call) => {
        const value = await handle({ ...call, names, parameters, body: await exchange.body(maxBytes) })
        if (value) handlers.answerJson(exchange, value)
      }),
    api
  }
}
