/** The routes under `/replicated` in the OpenAPI document. */

import { Media } from '../../../../protocols/http2/constants.ts'
import { JOB_FILTER, PARAMETERS } from '../../../../protocols/http2/query.ts'
import { SCHEDULE_MEMBERS } from '../../../../protocols/http2/replicated-jobs.ts'
import { JOB_STATES } from '../../../../protocols/replicated-jobs/messages.ts'
import {
  BOOLEAN,
  DATA,
  EVENTS,
  header,
  INTEGER,
  inPath,
  inQuery,
  json,
  members,
  ok,
  operation,
  PARTIAL,
  PROBLEM,
  record,
  ref,
  STRING
} from '../openapi/openapi-parts.ts'

const TIME = { type: 'number', description: 'ms since 1970' }
const FAILURE = { agent: STRING, type: STRING, code: STRING, message: STRING }
const NAMES = { type: 'array', items: STRING }
const NUMBER = { type: 'number' }
const SELECTOR = { agent: STRING, type: STRING, tenant: STRING, resource: STRING }
const LOAD = { running: INTEGER, waiting: INTEGER }
const USED = { used: { ...NUMBER, description: 'How much of the rate was used in the last period' } }
const TENANTS = {
  type: 'array',
  items: record({ tenant: STRING, ...LOAD }, USED),
  description: 'The 10 largest tenants'
}
const listOf = (name: string): object => ({ type: 'array', items: ref(name) })

export const REPLICATED_SCHEMAS: Readonly<Record<string, object>> = {
  JobState: { enum: JOB_STATES },
  Submission: record(
    { agent: STRING, id: STRING, status: { enum: ['stored', 'duplicate'] }, location: STRING },
    { state: ref('JobState') }
  ),
  NotifyReceipt: record({
    agent: STRING,
    id: STRING,
    name: STRING,
    status: { enum: ['stored', 'duplicate', 'finished'], description: 'finished: the job has ended or is being undone' }
  }),
  JobError: record({ name: STRING, code: STRING, message: STRING }, { child: record({ agent: STRING, id: STRING }) }),
  JobWaitingFor: record(
    { notifications: NAMES, sleeps: NAMES },
    { until: { ...TIME, description: 'The earliest deadline in ms since 1970, if there is one' } }
  ),
  JobUndo: record({
    state: { enum: ['running', 'succeeded', 'failed'] },
    outcome: { enum: ['failed', 'cancelled'], description: "The job's state once the undo has ended" },
    failures: { type: 'array', items: record({ error: ref('JobError') }, { step: STRING }) }
  }),
  JobRecord: record(
    {
      agent: STRING,
      id: STRING,
      type: STRING,
      state: ref('JobState'),
      attempts: INTEGER,
      priority: STRING,
      source: STRING,
      owner: STRING,
      submittedAt: TIME
    },
    {
      key: STRING,
      dueAt: { ...TIME, description: 'When a scheduled job, or its next attempt, is due, in ms since 1970' },
      finishedAt: TIME,
      worker: STRING,
      progress: {},
      result: {},
      error: ref('JobError'),
      history: { ...listOf('JobAttempt'), description: 'Up to 10 attempts. Repeated waits are left out first' },
      steps: listOf('JobStep'),
      unreachedSteps: NAMES,
      waitingFor: ref('JobWaitingFor'),
      unreadNotifications: INTEGER,
      unread: { ...listOf('UnreadNotification'), description: 'With steps: the unread notifications, oldest first' },
      undo: ref('JobUndo'),
      parent: record({ agent: STRING, id: STRING }),
      paused: BOOLEAN,
      poolFailing: { ...BOOLEAN, description: 'The job waits because its pool is failing every job' },
      missing: { enum: ['worker', 'handler'], description: 'The agent has no worker, or no handler for this type' },
      limitedBy: { ...record({}, SELECTOR), description: 'The limit that holds the job or one of its steps' },
      tenant: STRING,
      usage: ref('Amounts'),
      totalUsage: ref('Amounts'),
      budget: ref('Amounts'),
      traceId: STRING,
      data: {},
      truncated: BOOLEAN,
      cursor: STRING
    }
  ),
  JobAttempt: record(
    { attempt: INTEGER, worker: STRING, endedAt: TIME, outcome: STRING },
    {
      startedAt: TIME,
      error: ref('AttemptError'),
      transient: { ...BOOLEAN, description: 'The attempt has failed with a transient error' },
      step: STRING
    }
  ),
  AttemptError: record(
    { name: STRING, code: STRING, message: STRING },
    { status: INTEGER, requestId: STRING, stack: STRING, cause: ref('AttemptError') }
  ),
  JobStep: record(
    { name: STRING, attempt: INTEGER, startedAt: TIME, endedAt: TIME, bytes: INTEGER },
    { value: {}, error: ref('AttemptError'), usage: ref('Amounts'), truncated: BOOLEAN }
  ),
  UnreadNotification: record(
    { id: STRING, name: STRING, storedAt: TIME, bytes: INTEGER },
    { data: {}, truncated: { ...BOOLEAN, description: 'The data is left out. Beyond 4 MiB, it needs data=true' } }
  ),
  JobFailureGroup: record({ ...FAILURE, count: INTEGER, lastAt: TIME, lastId: STRING }),
  JobPause: record({ agent: STRING, since: TIME }, { type: STRING }),
  Amounts: { type: 'object', additionalProperties: NUMBER, description: 'Amounts by resource' },
  JobLimit: record(
    { ...LOAD, ...USED, tenants: TENANTS },
    {
      ...SELECTOR,
      concurrency: INTEGER,
      rate: NUMBER,
      per: INTEGER,
      weight: NUMBER,
      heldUntil: TIME,
      holds: listOf('JobHold')
    }
  ),
  JobHold: record({ until: TIME }, { tenant: STRING, provider: STRING }),
  JobCounts: record(
    { agent: STRING, ...Object.fromEntries(JOB_STATES.map((state) => [state, INTEGER])) },
    { paused: INTEGER, tenants: TENANTS }
  ),
  JobPage: record({ jobs: listOf('JobRecord') }, { next: { ...STRING, description: 'The path of the next page' } }),
  ScheduleDefinition: { ...record({}, members(SCHEDULE_MEMBERS)), required: ['cron', 'agent'] },
  Schedule: record(
    { name: STRING, cron: STRING, timezone: STRING, agent: STRING, type: STRING, overlap: STRING, owner: STRING },
    { nextAt: TIME, lastAt: TIME, lastJob: STRING, data: {} }
  )
}

export function replicatedPaths(): Record<string, object> {
  return { ...jobPaths(), ...controlPaths(), ...schedulePaths() }
}

function jobPaths(): Record<string, object> {
  const job = [inPath('agent'), inPath('id')]
  const submit = [inPath('agent'), ...inQuery(PARAMETERS.submit), header('idempotency-key', 'The job id')]
  const location = { description: "The path of the job's record", schema: STRING }
  const submitted = { 202: { ...ok('Stored', ref('Submission')), headers: { location } }, ...PARTIAL }
  const wait = header('prefer', 'wait=<seconds> bounds the wait. Default 20, at most 300')
  const finished = {
    200: { description: 'The result', content: { ...json({}), [Media.bytes]: {} } },
    202: ok('Not finished yet', ref('JobRecord')),
    409: { description: 'The job has failed or was cancelled', content: PROBLEM }
  }
  const resume = header('last-event-id', 'Resumes after this event, on any node')
  const events = {
    200: { description: 'progress and state events, until the job finishes', content: { [Media.events]: {} } },
    204: { description: 'The client has already seen the final state' }
  }
  const retry = [...job, ...inQuery(PARAMETERS.retry)]
  const changed = { 204: { description: 'Done' }, 409: { description: "The job's state forbids it", content: PROBLEM } }
  const descendants = record({ state: STRING, descendantsCancelled: BOOLEAN })
  const cancelled = { 200: ok('The job had finished, so only descendants were cancelled', descendants), ...changed }
  const page = { 200: ok('A page of jobs, newest first', ref('JobPage')) }
  const found = { 200: ok('The record', ref('JobRecord')) }
  const notify = [
    ...job,
    inPath('name'),
    ...inQuery(PARAMETERS.notify),
    header('idempotency-key', "The notification's id, if the query has none"),
    header('webhook-id', "The notification's id, if there is no other")
  ]
  const notified = {
    200: ok('The notification was stored, or need not be sent again', ref('NotifyReceipt')),
    404: { description: 'The job is unknown', content: PROBLEM },
    413: { description: 'The data exceeds 1 MiB', content: PROBLEM },
    429: { description: 'The job has too many unread notifications', content: PROBLEM }
  }
  const data = { ...DATA, 'application/x-www-form-urlencoded': { schema: { type: 'object' } } }
  const path = '/replicated/jobs/{agent}/{id}'
  return {
    '/replicated/jobs': { get: operation('listJobs', 'List replicated jobs', inQuery(PARAMETERS.list), page) },
    '/replicated/jobs/{agent}': { post: operation('submitJob', 'Submit a replicated job', submit, submitted, EVENTS) },
    [path]: { get: operation('getJob', "Read a job's record", [...job, ...inQuery(PARAMETERS.record)], found) },
    [`${path}/result`]: { get: operation('getJobResult', "Wait for a job's result", [...job, wait], finished) },
    [`${path}/events`]: { get: operation('watchJob', "Follow a job's progress and state", [...job, resume], events) },
    [`${path}/notify/{name}`]: { post: operation('notifyJob', 'Send a job a notification', notify, notified, data) },
    [`${path}/cancel`]: { post: operation('cancelJob', 'Cancel a job and its descendants', job, cancelled) },
    [`${path}/retry`]: { post: operation('retryJob', 'Queue a failed or cancelled job again', retry, changed) }
  }
}

function controlPaths(): Record<string, object> {
  const counted = { 200: ok('The number of jobs', record({ count: INTEGER })) }
  const bulk = (action: 'retryAll' | 'cancelAll' | 'purge', summary: string): object =>
    operation(`${action}Jobs`, summary, inQuery(PARAMETERS[action]), counted)
  const failures = { 200: ok('The groups, largest first', record({ failures: listOf('JobFailureGroup') })) }
  const pauses = { 200: ok('The pauses', record({ pauses: listOf('JobPause') })) }
  const counts = { 200: ok('The numbers for each agent', record({ counts: listOf('JobCounts') })) }
  const limits = { 200: ok('The limits with their use', record({ limits: listOf('JobLimit') })) }
  const pause = [inPath('agent'), ...inQuery(PARAMETERS.pause)]
  const changed = { 200: ok('Whether the call changed anything', record({ changed: BOOLEAN })) }
  return {
    '/replicated/failures': { get: operation('listFailures', 'Group failed jobs', inQuery(JOB_FILTER), failures) },
    '/replicated/retry-all': { post: bulk('retryAll', 'Queue failed or cancelled jobs again') },
    '/replicated/cancel-all': { post: bulk('cancelAll', 'Cancel unfinished jobs') },
    '/replicated/purge': { post: bulk('purge', 'Delete finished jobs') },
    '/replicated/counts': { get: operation('countJobs', 'Count jobs by agent, state and tenant', [], counts) },
    '/replicated/limits': {
      get: operation('listLimits', 'List the limits', [], limits),
      put: operation('putLimit', 'Create or replace a limit', inQuery(PARAMETERS.limit), changed),
      delete: operation('deleteLimit', 'Remove a limit', inQuery(PARAMETERS.unlimit), changed)
    },
    '/replicated/holds': {
      delete: operation('liftHolds', "End the holds of providers' 429s", inQuery(PARAMETERS.liftHolds), changed)
    },
    '/replicated/pauses': { get: operation('listPauses', 'List the pauses', [], pauses) },
    '/replicated/pauses/{agent}': {
      put: operation('pauseJobs', 'Start no more jobs of an agent', pause, changed),
      delete: operation('resumeJobs', 'End a pause', pause, changed)
    }
  }
}

function schedulePaths(): Record<string, object> {
  const name = [inPath('name')]
  const stored = { 202: ok('Stored', ref('Submission')) }
  const all = { 200: ok('The schedules, sorted by name', record({ schedules: listOf('Schedule') })) }
  const one = { 200: ok('The schedule', ref('Schedule')) }
  return {
    '/replicated/schedules': { get: operation('listSchedules', 'List the recurring jobs', [], all) },
    '/replicated/schedules/{name}/run': { post: operation('runSchedule', "Submit a schedule's job now", name, stored) },
    '/replicated/schedules/{name}': {
      get: operation('getSchedule', 'Read a schedule', [...name, ...inQuery(PARAMETERS.schedule)], one),
      put: operation('putSchedule', 'Create or replace a schedule', name, one, json(ref('ScheduleDefinition'))),
      delete: operation('deleteSchedule', 'Delete a schedule', name, { 204: { description: 'Deleted' } })
    }
  }
}
