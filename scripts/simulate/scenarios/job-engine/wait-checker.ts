/** Checks that no job waits beside an idle worker that could take it, or beyond its time limit. */

import { STALL_LIMIT_MS } from './failure-checker.ts'
import type { History } from './history.ts'
import {
  crashesOf,
  type Handler,
  hasFailedOn,
  isDurable,
  isRequest,
  type Job,
  MAX_CRASHES,
  MAX_RETRIES,
  runsThat
} from './model.ts'

/** How long a free slot and a waiting job may coexist. Moving a job takes a few round trips and disk syncs. */
const IDLE_GRACE_MS = 1_000
/** Above the default backoff before the last retry. */
const RETRY_BACKOFF_MS = 1_000
/** The last retry of a durable job or a publication may wait this long for other jobs to show an outage. */
const LAST_RETRY_MS = 3_000
/** The time between the probes of a failing pool. The pool has also failed for this long when it is reported. */
const PROBE_INTERVAL_MS = 1_000
/** How late a time limit may end a job. The sender first has to notice that its workers are gone. */
const LATENESS_MS = 15_000
/** The default of `limits.resumeTimeout`. */
const RESUME_TIMEOUT_MS = 60_000

export function checkWaits(history: History): void {
  const open = history.jobs.filter(({ outcome }) => outcome === undefined)
  for (const job of open) {
    history.must(history.now <= latestEnd(history, job), 'a job ends when its time limit has passed', job)
    const cutoff = history.now - IDLE_GRACE_MS
    if (Math.max(readyAt(history, job), history.unsettledUntil) > cutoff || awaitsLostWorker(history, job)) continue
    if (heldUntil(history, job) > cutoff) continue
    const idle = idleHandlerFor(history, job, cutoff)
    if (idle === undefined || open.some((other) => other.type === job.type && runsAlone(other))) continue
    history.must(false, 'no worker is idle beside a job that it could take', job, {
      idle: `node-${idle.worker.node}, free since ${Math.round(idle.freeSince)}`
    })
  }
}

/** A job that may not run twice stays with a silent worker, which may come back. */
function awaitsLostWorker(history: History, job: Job): boolean {
  if (job.path !== 'no-retries' && job.path !== 'request') return false
  return history
    .lostSince(job.submittedAt)
    .some(({ endedAt }) => history.now < endedAt + RESUME_TIMEOUT_MS + LATENESS_MS)
}

/** A failing pool runs one probe at a time, until one succeeds. */
function heldUntil(history: History, job: Job): number {
  const reportedAt = history.failingAt.get(job.type)
  if (reportedAt === undefined || !(isDurable(job) || job.path === 'queue' || job.path === 'pipeline')) return -Infinity
  const successes = history.jobs
    .flatMap((other) => (other.type === job.type ? runsThat(other, 'completed') : []))
    .filter(({ startedAt }) => startedAt >= reportedAt - PROBE_INTERVAL_MS)
  return Math.min(history.lastProgressAt(job.type) + PROBE_INTERVAL_MS, ...successes.map(({ endedAt }) => endedAt))
}

function latestEnd(history: History, job: Job): number {
  if (isRequest(job)) return job.submittedAt + job.lifetime! + IDLE_GRACE_MS
  if (isDurable(job) || job.path === 'queue' || job.key !== undefined) return Infinity
  if (!job.hadHost && !job.hadAbsentHost && job.path !== 'pipeline') return job.submittedAt + IDLE_GRACE_MS
  const lastRunAt = job.runs.at(-1)?.endedAt ?? 0
  return Math.max(job.submittedAt, lastRunAt, history.lastHostAt, history.cutOffUntil) + STALL_LIMIT_MS + LATENESS_MS
}

/** From when the job needs a worker. Infinite if it has one, or has had its last. */
function readyAt(history: History, job: Job): number {
  const last = job.runs.at(-1)
  if (last === undefined) return job.submittedAt
  if (runsThat(job, 'running').length + runsThat(job, 'completed').length > 0) return Infinity
  if (last.state === 'postponed') return last.endedAt + job.postponeBy
  if (last.state !== 'failed') return last.endedAt
  return last.endedAt + (awaitsEvidence(history, job) ? LAST_RETRY_MS : RETRY_BACKOFF_MS)
}

/** A pool suspects an outage only from its second failed job on. */
function awaitsEvidence(history: History, job: Job): boolean {
  if (!(isDurable(job) || job.path === 'queue') || runsThat(job, 'failed').length < MAX_RETRIES) return false
  return history.jobs.some((other) => other !== job && other.type === job.type && runsThat(other, 'failed').length > 0)
}

function idleHandlerFor(history: History, job: Job, cutoff: number): Handler | undefined {
  const handlers = history.handlersOf(job.type)
  const isIdle = (handler: Handler): boolean =>
    handler.running < handler.concurrency && Math.max(handler.freeSince, history.usableSince(handler)) <= cutoff
  // A worker that has just ended may have been the one that the job was waiting for.
  const candidates = [...handlers, ...recentlyEnded(history, job, cutoff)]
  if (job.path === 'exactly-once' && history.lostSince(job.submittedAt).length > 0) return undefined
  if (job.key !== undefined || (job.path === 'exactly-once' && history.metOutage(job.submittedAt))) {
    // The job belongs to one worker, which the public API does not name. That worker is idle if all are.
    return candidates.every(isIdle) && hasLedKeySince(history, job, cutoff) ? handlers[0] : undefined
  }
  const untried = candidates.filter(({ worker }) => !hasFailedOn(job, worker))
  const preferred = untried.length > 0 ? untried : provenAmong(history, candidates)
  return preferred.find((one) => isIdle(one) && keepsCausalOrder(history, job, one))
}

/** A job that every worker has failed waits for one that has finished a job, because the others may be broken. */
function provenAmong(history: History, handlers: Handler[]): Handler[] {
  const completed = history.jobs.flatMap((job) => runsThat(job, 'completed'))
  const proven = handlers.filter((one) => completed.some(({ handler }) => handler === one))
  return proven.length > 0 ? proven : handlers
}

function recentlyEnded(history: History, job: Job, cutoff: number): Handler[] {
  return history.workers
    .filter(({ endedAt }) => endedAt > cutoff && endedAt <= history.now)
    .flatMap(({ handlers }) => handlers.filter(({ type }) => type === job.type))
}

function hasLedKeySince(history: History, job: Job, since: number): boolean {
  if (job.key === undefined) return true
  const earlier = history.jobs.slice(0, job.number).filter(({ key }) => key === job.key)
  return earlier.every(({ settledAt }) => settledAt <= since)
}

/** A worker must see one sender's causally ordered jobs in the order of sending. */
function keepsCausalOrder(history: History, job: Job, handler: Handler): boolean {
  if (job.path !== 'causal') return true
  return !history.jobs.slice(job.number + 1).some(({ runs }) => runs.some((run) => run.handler === handler))
}

/** Before its last crash a job runs alone, which leaves the other slots of its handler or stage empty. */
function runsAlone(job: Job): boolean {
  return crashesOf(job) >= MAX_CRASHES - 1
}
