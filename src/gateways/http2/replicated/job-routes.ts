/** The HTTP routes that read and control replicated jobs and their schedules. */

import { toPlainText } from '../../../../protocols/envelope/json/json.ts'
import { MeshError, propertyOf } from '../../../../protocols/errors.ts'
import { Media } from '../../../../protocols/http2/constants.ts'
import { gridValidationResponse, isGridValidation } from '../../../../protocols/http2/event-grid.ts'
import { notificationDataOf, notificationIdOf } from '../../../../protocols/http2/notifications.ts'
import { toPlain } from '../../../../protocols/http2/plain.ts'
import { type Problem, problemOf } from '../../../../protocols/http2/problem.ts'
import { PARAMETERS, parseQuery, type QueryParameters, splitLimit } from '../../../../protocols/http2/query.ts'
import {
  jobPath,
  parseJobEventId,
  parseSchedule,
  REPLICATED_PREFIX,
  type ReplicatedRoute
} from '../../../../protocols/http2/replicated-jobs.ts'
import type { Clock } from '../../../base/ports.ts'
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
import type { JobError, JobRecord, JobState, Jobs, ScheduleOptions } from '../../../jobs/types.ts'
import type { GatewayComponents } from '../../gateway.ts'
import type { HttpExchange } from '../listener/exchange.ts'
import { pollTimeOf } from '../options.ts'
import type { PublicUrl } from '../public-url.ts'
import { refuse } from '../refuse.ts'
import { streamJobEvents } from './job-events.ts'

/** A submission is a send, and is served with the other sends. */
type JobRoute = Exclude<ReplicatedRoute, { kind: 'submit' }>
type JobName = Pick<JobRecord, 'agent' | 'id'>

export interface JobCall {
  readonly exchange: HttpExchange
  readonly clock: Clock
  /** Acts for the authenticated caller. */
  readonly jobs: Jobs
  /** The path under which a proxy serves the listener, or an empty string. */
  readonly prefix: string
  /** Aborted when the client disconnects or the gateway stops. */
  readonly signal: AbortSignal
}

const DEFAULT_PAGE_SIZE = 100
const BULK_ACTIONS = { 'retry-all': 'retryAll', 'cancel-all': 'cancelAll', purge: 'purge' } as const
const NO_BODY = 'This route takes no body. Use query parameters.'
const UNCACHED = { 'cache-control': 'no-store' }
const JSON_BODY = { 'content-type': Media.json, ...UNCACHED }

/** The gateway stores nothing about a job, so a client may send each call to a different node. */
export class JobRoutes {
  readonly #components: GatewayComponents
  readonly #publicUrl: PublicUrl
  readonly #inFlight = new Set<AbortController>()

  constructor(components: GatewayComponents, publicUrl: PublicUrl) {
    this.#publicUrl = publicUrl
    this.#components = components
  }

  async run<T>(exchange: HttpExchange, caller: string, serve: (call: JobCall) => Promise<T>): Promise<T> {
    const abort = new AbortController()
    exchange.onGone = () => abort.abort()
    this.#inFlight.add(abort)
    try {
      const { clock, jobs } = this.#components
      const prefix = this.#publicUrl.prefixOf(exchange)
      return await serve({ exchange, clock, prefix, jobs: jobs(caller), signal: abort.signal })
    } catch (error) {
      // If the signal is aborted and the client is still there, the gateway is stopping.
      throw abort.signal.aborted ? stoppedError() : error
    } finally {
      this.#inFlight.delete(abort)
    }
  }

  /** Ends the long polls and event streams, so that their clients continue at another node. */
  stop(): void {
    for (const abort of this.#inFlight) abort.abort()
  }
}

export async function serveJobRoute(call: JobCall, route: JobRoute, body: Uint8Array): Promise<void> {
  const { exchange, jobs, clock, prefix, signal } = call
  const options = (parameters: QueryParameters, isBulk = false): object => {
    // Ignoring a filter or `dryRun` in the body would change more jobs than the client meant.
    if (body.length > 0 && exchange.method !== 'GET') throw new MeshError('ERR_USAGE', NO_BODY)
    return { ...parseJobOptions(parseQuery(exchange.path, parameters), clock.now(), isBulk), signal }
  }
  switch (route.kind) {
    case 'list':
      return list(call)
    case 'record':
      return answerJson(exchange, await requireJob(jobs, route, options(PARAMETERS.record)))
    case 'result':
      return result(call, route)
    case 'events':
      return events(call, route)
    case 'cancel':
    case 'retry':
      return change(call, route, route.kind)
    case 'notify':
      return notify(call, route, body)
    case 'failures':
      return answerJson(exchange, { failures: await jobs.failures(options(PARAMETERS.failures)) })
    case 'counts':
      return answerJson(exchange, { counts: await jobs.counts({ signal }) })
    case 'limits': {
      if (exchange.method === 'GET') return answerJson(exchange, { limits: await jobs.limits({ signal }) })
      const action = exchange.method === 'PUT' ? 'limit' : 'unlimit'
      return answerJson(exchange, { changed: await jobs[action](...splitLimit(options(PARAMETERS[action]))) })
    }
    case 'holds':
      return answerJson(exchange, { changed: await jobs.liftHolds(...splitLimit(options(PARAMETERS.liftHolds))) })
    case 'pauses':
      return answerJson(exchange, { pauses: await jobs.pauses({ signal }) })
    case 'pause': {
      const changed = await jobs[exchange.method === 'PUT' ? 'pause' : 'resume'](route.name, options(PARAMETERS.pause))
      return answerJson(exchange, { changed })
    }
    case 'schedules':
      return answerJson(exchange, { schedules: await jobs.schedules({ signal }) })
    case 'schedule':
      return schedule(call, route.name, body)
    case 'run': {
      const { agent, id } = await jobs.runSchedule(route.name, { signal })
      const location = prefix + jobPath(agent, id)
      return exchange.answer(202, { ...JSON_BODY, location }, toPlainText({ agent, id, status: 'stored', location }))
    }
  }
  const action = BULK_ACTIONS[route.kind]
  let count = 0
  const bulk = { ...options(PARAMETERS[action], true), onProgress: (done: number) => (count = done) }
  try {
    answerJson(exchange, { count: await jobs[action](bulk) })
  } catch (error) {
    refuse(exchange, { ...problemOf(signal.aborted ? stoppedError() : error), count } as Problem)
  }
}

async function events({ exchange, jobs, signal, clock }: JobCall, name: JobName): Promise<void> {
  const last = parseJobEventId(String(exchange.headers['last-event-id'] || 0))
  // Read before the headers are sent, so that an unknown or forbidden job gets its own status.
  const { state } = await requireJob(jobs, name, { signal })
  // Only status 204 stops an EventSource from reconnecting.
  if (last.final && isFinished(state)) return exchange.answer(204, UNCACHED, '')
  const updates = jobs.watch(name.agent, name.id, { after: last.sequence, signal })
  await streamJobEvents(exchange, updates, clock)
}

async function list({ exchange, jobs, clock, prefix, signal }: JobCall): Promise<void> {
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
  answerJson(exchange, { jobs: page, next })
}

function pathOfPage(query: Record<string, string | number>): string {
  const parameters = Object.entries(query).map(([name, value]) => `${name}=${encodeURIComponent(value)}`)
  return `${REPLICATED_PREFIX}jobs?${parameters.join('&')}`
}

/** Answers 200 with the result, 409 if there will be none, or 202 with the record if the wait ends first. */
async function result(call: JobCall, name: JobName): Promise<void> {
  const { exchange, prefix } = call
  const job = await waitForEnd(call, name, pollTimeOf(exchange.headers))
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

async function change({ exchange, jobs, signal }: JobCall, name: JobName, action: 'cancel' | 'retry'): Promise<void> {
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

/** Every status gets 200, because a webhook's sender repeats the request after an error, and some after a 202. */
async function notify(call: JobCall, { agent, id, name }: JobName & { name: string }, body: Uint8Array): Promise<void> {
  const { exchange, jobs, signal } = call
  const { path, headers, limit } = exchange
  if (isGridValidation(headers)) return exchange.answer(200, JSON_BODY, gridValidationResponse(body, limit))
  const options = { id: notificationIdOf(path, headers), signal }
  const status = await jobs.notify(agent, id, name, notificationDataOf(headers, body, limit), options)
  answerJson(exchange, { agent, id, name, status })
}

async function schedule({ exchange, jobs, signal }: JobCall, name: string, body: Uint8Array): Promise<void> {
  if (exchange.method === 'PUT') {
    const definition = parseSchedule(body, exchange.limit) as ScheduleOptions
    return answerJson(exchange, await jobs.schedule(name, { ...definition, signal }))
  }
  const { data } = parseQuery(exchange.path, PARAMETERS.schedule, 'ignore')
  if (exchange.method === 'GET') return answerJson(exchange, await requireSchedule(jobs, name, { data, signal }))
  if (!(await jobs.unschedule(name, { signal }))) throw noSchedule(name)
  exchange.answer(204, {}, '')
}

function answerJson(exchange: HttpExchange, value: object): void {
  exchange.answer(200, JSON_BODY, toPlainText(value))
}
