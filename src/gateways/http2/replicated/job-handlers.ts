/** The handlers of the routes that read and control replicated jobs and their schedules. */

import { toPlainText } from '../../../../protocols/envelope/json/json.ts'
import { MeshError, propertyOf } from '../../../../protocols/errors.ts'
import { Media } from '../../../../protocols/http2/constants.ts'
import { gridValidationResponse, isGridValidation } from '../../../../protocols/http2/event-grid.ts'
import { notificationDataOf, notificationIdOf } from '../../../../protocols/http2/notifications.ts'
import { toPlain } from '../../../../protocols/http2/plain.ts'
import { type Problem, problemOf } from '../../../../protocols/http2/problem.ts'
import { PARAMETERS, parseQuery, type QueryParameters } from '../../../../protocols/http2/query.ts'
import {
  jobPath,
  parseJobEventId,
  parseSchedule,
  REPLICATED_PREFIX
} from '../../../../protocols/http2/replicated-jobs.ts'
import { stoppedError } from '../../../base/stopped-error.ts'
import { parseJobFilter, parseJobOptions } from '../../../jobs/filter-text.ts'
import {
  failureOf,
  hasResult,
  isFinished,
  noSchedule,
  requireJob,
  requireSchedule,
  SKIP_PROGRESS,
  unchangedError,
  watchUntil
} from '../../../jobs/records.ts'
import type { JobError, JobRecord, JobState, ScheduleOptions } from '../../../jobs/types.ts'
import type { HttpExchange } from '../listener/exchange.ts'
import { pollTimeOf } from '../options.ts'
import { refuse } from '../refuse.ts'
import { streamJobEvents } from './job-events.ts'
import type { JobCall } from './job-routes.ts'

type JobName = Pick<JobRecord, 'agent' | 'id'>

export interface JobRequest extends JobCall {
  /** Those that the route's path has. */
  readonly names: JobName & { readonly name: string }
  /** The query parameters of the route. */
  readonly parameters: QueryParameters
  readonly body: Uint8Array
}

/** Answers the request itself, or resolves with the JSON body of a 200. */
export type JobHandler = (call: JobRequest) => Promise<unknown>

const DEFAULT_PAGE_SIZE = 100
const NO_BODY = 'This route takes no body. Use query parameters.'
const UNCACHED = { 'cache-control': 'no-store' }
const JSON_BODY = { 'content-type': Media.json, ...UNCACHED }

/** The query as the options of a method of `Jobs`. */
export function optionsOf({ exchange, parameters, body, clock, signal }: JobRequest, isBulk = false): object {
  // Ignoring a filter or `dryRun` in the body would change more jobs than the client meant.
  if (body.length > 0 && exchange.method !== 'GET') throw new MeshError('ERR_USAGE', NO_BODY)
  return { ...parseJobOptions(parseQuery(exchange.path, parameters), clock.now(), isBulk), signal }
}

export async function events({ exchange, jobs, signal, clock, names: name }: JobRequest): Promise<void> {
  const last = parseJobEventId(String(exchange.headers['last-event-id'] || 0))
  // Read before the headers are sent, so that an unknown or forbidden job gets its own status.
  const { state } = await requireJob(jobs, name, { signal })
  // Only status 204 stops an EventSource from reconnecting.
  if (last.final && isFinished(state)) return exchange.answer(204, UNCACHED, '')
  const updates = jobs.watch(name.agent, name.id, { after: last.sequence, signal })
  await streamJobEvents(exchange, updates, clock)
}

export async function list({ exchange, jobs, clock, prefix, signal }: JobRequest): Promise<object> {
  const query = parseQuery(exchange.path, PARAMETERS.list)
  const { after, limit = DEFAULT_PAGE_SIZE, ...text } = query
  const filter = parseJobFilter(text, clock.now())
  const page: JobRecord[] = []
  let next: string | undefined
  for await (const job of jobs.list({ ...filter, after, signal })) {
    if (page.length === limit) {
      // An age must mean the same time on every page.
      for (const name of ['since', 'until'] as const) query[name] &&= String(filter[name]).padStart(13, '0')
      next = prefix + pathOfPage({ ...query, after: page.at(-1)!.cursor! })
      break
    }
    page.push(job)
  }
  return { jobs: page, next }
}

function pathOfPage(query: Record<string, string | number>): string {
  const parameters = Object.entries(query).map(([name, value]) => `${name}=${encodeURIComponent(value)}`)
  return `${REPLICATED_PREFIX}jobs?${parameters.join('&')}`
}

/** Answers 200 with the result, 409 if there will be none, or 202 with the record if the wait ends first. */
export async function result(call: JobRequest): Promise<void> {
  const { exchange, prefix } = call
  const job = await waitForEnd(call, call.names, pollTimeOf(exchange.headers))
  if (hasResult(job)) {
    const { headers, body } = toPlain(job.result)
    exchange.answer(200, { ...headers, ...UNCACHED }, body)
  } else if (isFinished(job.state)) refuse(exchange, problemOfJob(job), UNCACHED)
  else
    exchange.answer(202, { ...JSON_BODY, location: `${prefix}${jobPath(job.agent, job.id)}/result` }, toPlainText(job))
}

/** Returns the latest record once the job has finished, the client's wait is over, or the node stops. */
export async function waitForEnd({ jobs, signal, clock }: JobCall, name: JobName, timeout: number): Promise<JobRecord> {
  let job = await requireJob(jobs, name, { signal })
  if (isFinished(job.state) || timeout <= 0) return job
  try {
    for await (const update of watchUntil(jobs, name, { after: SKIP_PROGRESS, timeout, signal }, clock)) {
      if (update.kind === 'state') job = update.job
    }
  } catch (error) {
    if (propertyOf(error, 'code') !== 'ERR_STOPPED' && !signal.aborted) throw error
  }
  return job
}

/** The usual status of the error's code could be a 5xx, which clients and proxies take for a fault of the gateway. */
function problemOfJob(job: JobRecord): Problem & Pick<JobError, 'child'> & { state: JobState } {
  const { name, code, message, child } = failureOf(job)
  return { status: 409, title: name, detail: message, code, retryable: false, state: job.state, child }
}

export async function change(
  { exchange, jobs, signal, names: name }: JobRequest,
  action: 'cancel' | 'retry'
): Promise<void> {
  const options = action === 'retry' && parseQuery(exchange.path, PARAMETERS.retry, 'ignore')
  if (!(await jobs[action](name.agent, name.id, { ...options, signal }))) {
    const job = await requireJob(jobs, name, { signal })
    const problem = { ...problemOf(unchangedError(job, action)), state: job.state }
    return refuse(exchange, problem)
  }
  // The cancellation has happened, even if the record cannot be read.
  const job = action === 'cancel' ? await jobs.get(name.agent, name.id, { signal }).catch(() => undefined) : undefined
  if (job?.state !== 'succeeded' && job?.state !== 'failed') return exchange.answer(204, {}, '')
  answerJson(exchange, { state: job.state, descendantsCancelled: true })
}

export async function changeAll(call: JobRequest, action: 'retryAll' | 'cancelAll' | 'purge'): Promise<void> {
  const { exchange, jobs, signal } = call
  let count = 0
  const options = { ...optionsOf(call, true), onProgress: (done: number) => (count = done) }
  try {
    answerJson(exchange, { count: await jobs[action](options) })
  } catch (error) {
    refuse(exchange, { ...problemOf(signal.aborted ? stoppedError() : error), count } as Problem)
  }
}

/** Every status gets 200, because a webhook's sender repeats the request after an error, and some after a 202. */
export async function notify({ exchange, jobs, signal, names, body }: JobRequest): Promise<void> {
  const { agent, id, name } = names
  const { path, headers, limit } = exchange
  if (isGridValidation(headers)) return exchange.answer(200, JSON_BODY, gridValidationResponse(body, limit))
  const options = { id: notificationIdOf(path, headers), signal }
  const status = await jobs.notify(agent, id, name, notificationDataOf(headers, body, limit), options)
  answerJson(exchange, { agent, id, name, status })
}

export function getSchedule({ exchange, jobs, signal, names }: JobRequest): Promise<object> {
  const { data } = parseQuery(exchange.path, PARAMETERS.schedule, 'ignore')
  return requireSchedule(jobs, names.name, { data, signal })
}

export function putSchedule({ exchange, jobs, signal, names, body }: JobRequest): Promise<object> {
  return jobs.schedule(names.name, { ...(parseSchedule(body, exchange.limit) as ScheduleOptions), signal })
}

export async function deleteSchedule({ exchange, jobs, signal, names }: JobRequest): Promise<void> {
  if (!(await jobs.unschedule(names.name, { signal }))) throw noSchedule(names.name)
  exchange.answer(204, {}, '')
}

export async function runSchedule({ exchange, jobs, prefix, signal, names }: JobRequest): Promise<void> {
  const { agent, id } = await jobs.runSchedule(names.name, { signal })
  const location = prefix + jobPath(agent, id)
  exchange.answer(202, { ...JSON_BODY, location }, toPlainText({ agent, id, status: 'stored', location }))
}

export function answerJson(exchange: HttpExchange, value: object): void {
  exchange.answer(200, JSON_BODY, toPlainText(value))
}
