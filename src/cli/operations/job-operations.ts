/** The control operations behind `phoenix jobs`. */

import { PassThrough } from 'node:stream'
import * as v from 'valibot'
import { toJson } from '../../../protocols/envelope/json/json.ts'
import { splitLimit } from '../../../protocols/http2/query.ts'
import { DEFAULT_TIMEOUT_MS } from '../../consensus/paged/leader-client.ts'
import { noSchedule, requireJob, requireSchedule, unchangedError, watchUntil } from '../../jobs/records.ts'
import type { JobError, JobRecord, ScheduleOptions, UnreadNotification } from '../../jobs/types.ts'
import type { Node } from '../../node/node.ts'
import { systemClock } from '../../system/clock.ts'
import { MAX_LINE, type Operation, type Operations } from '../../system/control/types.ts'
import { cancelJob } from './cancel-job.ts'
import { parseParameters } from './parameters.ts'

const timeout = v.optional(v.pipe(v.number(), v.minValue(0)))
const job = { agent: v.string(), id: v.string(), timeout }
const shape = {
  job: v.object({ ...job, data: v.optional(v.boolean()), steps: v.optional(v.boolean()) }),
  notify: v.object({ ...job, name: v.string(), data: v.optional(v.unknown()), notificationId: v.optional(v.string()) }),
  // `node.jobs` checks the budget. `v.record()` would drop a resource with a name such as "constructor".
  retry: v.object({ ...job, discardSteps: v.optional(v.boolean()), budget: v.optional(v.any()) }),
  watch: v.object({ ...job, after: v.number() }),
  // `node.jobs` checks the other members.
  call: v.looseObject({ name: v.optional(v.string(), ''), timeout })
}

/** Operations on one job reject with `ERR_NO_JOB` if it is unknown. */
export function jobOperations(node: Node): Operations {
  const change =
    (action: 'cancel' | 'retry'): Operation =>
    async (params, signal) => {
      const { agent, id, timeout, ...given } = parseParameters(shape.retry, params)
      const changed = await (action === 'cancel'
        ? cancelJob(node.jobs, agent, id, { timeout, signal })
        : node.jobs.retry(agent, id, { ...given, timeout, signal }))
      if (changed) return changed === true ? null : { state: changed }
      throw unchangedError(await requireJob(node.jobs, { agent, id }, { timeout, signal }), action)
    }
  const list = call(async function* (options) {
    for await (const record of node.jobs.list(options)) yield toPrintedJob(record)
  })
  /** Yields the count so far, and at last the total. */
  const bulk = (action: 'retryAll' | 'cancelAll' | 'purge'): Operation =>
    call(async function* (options) {
      const counts = new PassThrough({ objectMode: true })
      const total = node.jobs[action]({ ...options, onProgress: (count) => counts.write(count) })
      void Promise.allSettled([total]).then(() => counts.end())
      yield* counts
      yield await total
    })
  const changeLimit = (action: 'limit' | 'unlimit' | 'liftHolds'): Operation =>
    call(async (options) => ({ changed: await node.jobs[action](...splitLimit(bounded(options))) }))
  return {
    job: async (params, signal) => {
      const { agent, id, ...options } = parseParameters(shape.job, params)
      return toPrintedJob(await requireJob(node.jobs, { agent, id }, { ...options, signal }))
    },
    watchJob: async function* (params, signal) {
      const { agent, id, ...options } = parseParameters(shape.watch, params)
      for await (const update of watchUntil(node.jobs, { agent, id }, { ...options, signal }, systemClock)) {
        yield update.kind === 'state'
          ? { ...update, job: toPrintedJob(update.job) }
          : { ...update, progress: toPrinted(update.progress) }
      }
    },
    cancelJob: change('cancel'),
    schedules: call((options) => node.jobs.schedules(options)),
    schedule: call(async (options, name) => {
      const schedule = await requireSchedule(node.jobs, name, { ...options, data: true })
      return { ...schedule, data: toPrinted(schedule.data) }
    }),
    deleteSchedule: call(async (options, name) => {
      if (await node.jobs.unschedule(name, options)) return { name, deleted: true }
      throw noSchedule(name)
    }),
    'jobs.list': list,
    'jobs.retry': change('retry'),
    'jobs.notify': (params, signal) => {
      const { agent, id, name, data, notificationId, timeout } = parseParameters(shape.notify, params)
      return node.jobs.notify(agent, id, name, data, { id: notificationId, timeout, signal })
    },
    'jobs.counts': call((options) => node.jobs.counts(options)),
    'jobs.failures': call((options) => node.jobs.failures(options)),
    'jobs.retryAll': bulk('retryAll'),
    'jobs.cancelAll': bulk('cancelAll'),
    'jobs.purge': bulk('purge'),
    'jobs.pause': call(async (options, agent) => {
      const changed = await node.jobs.pause(agent, options)
      for await (const _ of node.jobs.list({ ...options, agent })) return { changed }
      return { changed, hasJobs: false }
    }),
    'jobs.resume': call(async (options, agent) => ({ changed: await node.jobs.resume(agent, options) })),
    'jobs.pauses': call((options) => node.jobs.pauses(options)),
    'jobs.limit': changeLimit('limit'),
    'jobs.unlimit': changeLimit('unlimit'),
    'jobs.liftHolds': changeLimit('liftHolds'),
    'jobs.limits': call((options) => node.jobs.limits(options)),
    'jobs.schedule': call((options, name) => node.jobs.schedule(name, bounded(options) as ScheduleOptions)),
    'jobs.runSchedule': call((options, name) => node.jobs.runSchedule(name, options))
  }
}

/** Without a timeout, `schedule()` and `limit()` would wait for voters indefinitely. */
function bounded(options: { timeout?: number }): object {
  return { ...options, timeout: options.timeout ?? DEFAULT_TIMEOUT_MS }
}

/** `name` is that of an agent or a schedule. */
function call(operate: (options: object, name: string) => ReturnType<Operation>): Operation {
  return (params, signal) => {
    const { name, ...options } = parseParameters(shape.call, params)
    return operate({ ...options, signal }, name)
  }
}

function toPrintedJob({ progress, result, data, ...record }: JobRecord): object {
  const steps = record.steps?.map((step) => ({ ...step, value: toPrinted(step.value) }))
  const error = record.error && toPrintedError(record.error)
  const undo = record.undo && {
    ...record.undo,
    failures: record.undo.failures.map((failure) => ({ ...failure, error: toPrintedError(failure.error) }))
  }
  const values = { progress: toPrinted(progress), result: toPrinted(result), data: toPrinted(data) }
  return { ...record, error, undo, steps, unread: record.unread && toPrintedUnread(record.unread), ...values }
}

/** JSON can take six times the stored size, and the whole record must fit into one line of the control socket. */
function toPrintedUnread(unread: readonly UnreadNotification[]): object[] {
  let bytes = 0
  return unread.map(({ data, ...known }) => {
    if (data === undefined) return known
    const printed = toPrinted(data)
    bytes += Buffer.byteLength(JSON.stringify(printed))
    return bytes > MAX_LINE / 2 ? { ...known, truncated: true } : { ...known, data: printed }
  })
}

function toPrintedError(error: JobError): object {
  return { ...error, details: toPrinted(error.details) }
}

function toPrinted(value: unknown): unknown {
  return value === undefined ? undefined : toJson(value).value
}
