/** Checks that a job may start on a handler, given its earlier runs. */

import type { History } from './history.ts'
import {
  type Handler,
  hasFailedOn,
  isDurable,
  isMessage,
  type Job,
  MAX_RETRIES,
  type Run,
  runsThat,
  TRANSIT_MS,
  wasLost
} from './model.ts'

/** Call it before the new run is added to the job. */
export function checkStart(history: History, job: Job, handler: Handler): void {
  const must = (holds: boolean, invariant: string): void =>
    history.must(holds, invariant, job, { startsOn: `node-${handler.worker.node}` })
  must(handler.running < handler.concurrency, 'a handler never exceeds its concurrency')
  must(keepsKeyOrder(history, job) || history.metFault(job.submittedAt), 'jobs with one key run in order')
  const previous = job.runs.at(-1)
  if (previous === undefined) return

  must(job.path !== 'request' && job.path !== 'no-retries', 'a job that must not repeat starts once')
  if (job.path === 'exactly-once') must(mayMove(previous, handler), 'an exactly-once job stays with a silent worker')
  if (history.metOutage(previous.startedAt)) {
    const seemsCrashed = history.leftAlone(previous.handler.worker, previous.startedAt)
    must(seemsCrashed || !mustBeAdopted(job, previous), 'a run that survived an outage is adopted')
    return
  }
  if (wasLost(previous)) return
  // An outage can leave two copies in a worker's queue, and a worker keeps no record of a message that is not durable.
  if (previous.state === 'completed' && !isDurable(job) && history.metOutage(job.submittedAt)) return
  must(!hasSurvived(previous), 'a job runs again only after a setback')
  if (previous.state === 'postponed') {
    must(history.now >= previous.endedAt + job.postponeBy - 1, 'a postponed job waits for its delay')
  }
  if (job.path === 'queue' || history.metFault(job.submittedAt)) return
  must(runsThat(job, 'failed').filter(precedesStop).length <= MAX_RETRIES, 'a job has at most maxRetries retries')
  must(!overlooksWorker(history, job, handler, previous), 'a retry goes to a worker that has not failed the job')
}

/** Looks only at runs, because the next job of a key may start before the caller learns that the last one failed. */
function keepsKeyOrder(history: History, job: Job): boolean {
  if (job.key === undefined) return true
  return history.jobs
    .filter(({ key }) => key === job.key)
    .every((other) =>
      other.number > job.number ? other.runs.length === 0 : other === job || !other.runs.some(isRunningUndisturbed)
    )
}

function isRunningUndisturbed({ state, handler }: Run): boolean {
  return state === 'running' && handler.worker.state === 'up'
}

/** A handler that throws while its worker closes counts as interrupted. */
function precedesStop({ endedAt, handler }: Run): boolean {
  return endedAt < handler.worker.endedAt - TRANSIT_MS
}

function mayMove(previous: Run, handler: Handler): boolean {
  const { worker } = previous.handler
  if (worker === handler.worker) return true
  // `wasLost` includes runs whose refusal may still have arrived, so only a run without an answer counts here.
  return previous.state === 'killed' ? worker.state !== 'crashed' : !hasSurvived(previous)
}

function hasSurvived({ state, handler }: Run): boolean {
  return (state === 'running' || state === 'completed') && handler.worker.state === 'up'
}

function mustBeAdopted(job: Job, previous: Run): boolean {
  if (!isMessage(job) || !hasSurvived(previous) || previous.handler.worker.overdueAt > previous.startedAt) return false
  // A worker keeps no record of a completed message that is not durable.
  return previous.state === 'running' || isDurable(job)
}

function overlooksWorker(history: History, job: Job, chosen: Handler, previous: Run): boolean {
  if (job.key !== undefined || !hasFailedOn(job, chosen.worker)) return false
  return history
    .handlersOf(job.type)
    .some((other) => !hasFailedOn(job, other.worker) && history.usableSince(other) <= previous.endedAt)
}
