/** Checks that a job fails only through its own handler, or after a documented time limit. */

import { LINK_QUEUE_BYTES } from './cluster.ts'
import type { History } from './history.ts'
import { crashesOf, isDurable, isRequest, type Job, MAX_CRASHES, MAX_RETRIES, runsThat, TRANSIT_MS } from './model.ts'

// The documented limits are repeated here, so that a wrong constant in the product is a violation.
export const STALL_LIMIT_MS = 60_000
const NO_HANDLER_LIMIT_MS = 300_000
const WORKER_LOST_LIMIT_MS = 60_000
/** Covers the sampling interval and the rounding of timers. */
const TOLERANCE_MS = 1_000

/** The codes of a request that no instance accepts. */
const UNACCEPTED = [
  'ERR_NO_RESPONDERS',
  'ERR_NO_HANDLER',
  'ERR_CIRCUIT_OPEN',
  'ERR_PEER_UNREACHABLE',
  'ERR_LINK_CLOSED',
  'ERR_STOPPED'
]

/** For a pipeline item, `code` is the code of the cause of its `ERR_PIPELINE`. */
export function checkFailure(history: History, job: Job, code: string, error: string): void {
  const justified = isRequest(job)
    ? requestMayFail(history, job, code)
    : isOwnFault(history, job, code) || isRejectedAtOnce(history, job, code) || hasTimedOut(history, job, code)
  history.must(justified, 'a job fails only by its own fault or after a time limit', job, {
    error,
    lastUsableAt: Math.round(history.lastUsableAt(job.type))
  })
}

function isOwnFault(history: History, job: Job, code: string): boolean {
  const failures = runsThat(job, 'failed').length
  const isPoison = crashesOf(job) >= MAX_CRASHES
  if (job.path === 'queue') {
    // The first crash counts for every publication that the member was given, whether it had started or not.
    const lostWorkers = history.workers.filter(({ lost }) => lost).length
    return failures > MAX_RETRIES || isPoison || (crashesOf(job) === MAX_CRASHES - 1 && lostWorkers >= MAX_CRASHES)
  }
  // As released, a stage call that an overloaded worker sheds costs one of the stage's retries.
  if (job.path === 'pipeline') return failures + history.shed - job.shedBefore > MAX_RETRIES || isPoison
  if (code === 'ERR_POISON') return isPoison
  if (code !== 'ERR_MAX_RETRIES') return false
  return job.path === 'no-retries' ? mayHaveBeenCutShort(history, job) : failures > MAX_RETRIES
}

/** Whether a job that must not repeat has had its one run, as far as the sender can tell. */
function mayHaveBeenCutShort(history: History, job: Job): boolean {
  if (history.metFault(job.submittedAt)) return true
  return job.runs.some(({ state, handler }) => state !== 'completed' || handler.worker.state !== 'up')
}

function isRejectedAtOnce(history: History, job: Job, code: string): boolean {
  if (isDurable(job) || job.path === 'queue' || job.runs.length > 0) return false
  if (code === 'ERR_NO_HANDLER' && isLateRefusal(history, job)) return true
  // The refusal waits until the reconnecting workers are gone.
  if (code === 'ERR_NO_RESPONDERS' && job.hadAbsentHost && !job.hadHost && !history.awaitsWorker())
    return history.listed().length === 0
  if (history.now > job.submittedAt + TOLERANCE_MS) return false
  if (code === 'ERR_NO_HANDLER') return !wasUsable(history, job, job.submittedAt)
  if (code !== 'ERR_NO_RESPONDERS' || job.hadHost) return false
  return job.path !== 'pipeline' || hasPassed(history, history.lastHostAt, STALL_LIMIT_MS)
}

/** A fault delays the first answer. It is still final if the agent always had an instance, and none had the type. */
function isLateRefusal(history: History, { submittedAt, type }: Job): boolean {
  const wasHosted = history.hostedFor(submittedAt, { orAwaited: true }) >= history.now - submittedAt - TOLERANCE_MS
  return wasHosted && history.metFault(submittedAt) && history.lastUsableAt(type) < submittedAt
}

function hasTimedOut(history: History, job: Job, code: string): boolean {
  if (job.path === 'queue') return false
  const lastUsableAt = history.lastUsableAt(job.type)
  // A stage's minute may have begun before the item arrived, when the name lost its last host.
  if (job.path === 'pipeline')
    return hasPassed(history, lastUsableAt, STALL_LIMIT_MS) || hasSeenNoProgress(history, job)
  const stalledAt = Math.max(job.submittedAt, lastUsableAt)
  if (code === 'ERR_NO_HANDLER') {
    const limit = isDurable(job) ? NO_HANDLER_LIMIT_MS : STALL_LIMIT_MS
    return hasPassed(history, stalledAt, limit) && history.lastHostAt > history.now - TOLERANCE_MS
  }
  if (!isDurable(job)) return code === 'ERR_MAX_RETRIES' && hasPassed(history, stalledAt, STALL_LIMIT_MS)
  // A job that is postponed beyond its `ttl` fails without waiting for it.
  const delay = job.runs.at(-1)?.state === 'postponed' ? job.postponeBy : 0
  if (code === 'ERR_TTL') return hasPassed(history, job.submittedAt - delay, job.lifetime ?? Infinity)
  return code === 'ERR_WORKER_LOST' && job.path === 'exactly-once' && hasOutwaitedLostWorker(history, job)
}

/** A worker that came and went without running a job of the type does not restart the minute. */
function hasSeenNoProgress(history: History, job: Job): boolean {
  const since = Math.max(job.submittedAt, history.lastProgressAt(job.type))
  return hasPassed(history, since, STALL_LIMIT_MS) && !wasUsable(history, job, history.now)
}

function hasOutwaitedLostWorker(history: History, job: Job): boolean {
  // A worker that stays out of contact for the whole limit is as silent as one that has ended.
  const overdue = history.workers.filter(({ overdueAt }) => overdueAt > history.now - TOLERANCE_MS)
  return [...history.lostSince(job.submittedAt), ...overdue].some(
    ({ lastContactAt }) =>
      history.lossReportedAt >= lastContactAt && history.hostedFor(lastContactAt) >= WORKER_LOST_LIMIT_MS - TOLERANCE_MS
  )
}

function requestMayFail(history: History, job: Job, code: string): boolean {
  if (code === 'ERR_TIMEOUT' && hasPassed(history, job.submittedAt, job.lifetime!)) return true
  if (job.runs.at(-1)?.state === 'failed' || crashesOf(job) >= MAX_CRASHES) return true
  if (job.path === 'request' && mayHaveBeenCutShort(history, job)) return true
  if (code === 'ERR_QUEUE_FULL' && mayFillLink(history)) return true
  if (code === 'ERR_OVERLOADED') return mayBeShed(history, job)
  if (wasUsable(history, job, history.now - TRANSIT_MS)) return false
  // A request that was cut short and cannot be repeated anywhere may report either fact.
  return UNACCEPTED.includes(code) || mayHaveBeenCutShort(history, job)
}

/** A worker with a standing queue sheds calls. The call fails only if no usable worker has had a free slot. */
function mayBeShed(history: History, job: Job): boolean {
  const since = history.now - TRANSIT_MS
  const handlers = history.handlersOf(job.type).filter((handler) => history.usableSince(handler) <= since)
  return handlers.every(({ running, concurrency, freeSince }) => running === concurrency || freeSince > since)
}

/** A request is rejected at once if the send queue of its link is full. */
function mayFillLink({ jobs }: History): boolean {
  return jobs.reduce((sum, { outcome, bytes }) => (outcome === undefined ? sum + bytes : sum), 0) >= LINK_QUEUE_BYTES
}

/** Whether a handler of the job's type has been usable from `since` until now. */
function wasUsable(history: History, job: Job, since: number): boolean {
  return history.handlersOf(job.type).some((handler) => history.usableSince(handler) <= since)
}

function hasPassed(history: History, since: number, limit: number): boolean {
  return history.now - since >= limit - TOLERANCE_MS
}
