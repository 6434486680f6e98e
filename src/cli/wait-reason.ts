/** Explains why a replicated job is not running, for `phoenix jobs show` and the dashboard. */

import type { AttemptError, JobRecord } from '../jobs/types.ts'

const MISSING = {
  worker: "No worker of this agent is running. Start one, or check the agent's name.",
  handler: "No worker of this agent handles the job's type. Check the type, or deploy a worker that handles it."
}
const POOL_FAILING = 'The pool is failing every job. This job runs as a probe, or once a probe has succeeded.'

/** Undefined unless an attempt or the pool has made the job wait. The text has no user's text and no time. */
export function waitReasonOf(job: JobRecord): string | undefined {
  if (job.state !== 'scheduled' && job.state !== 'waiting') return undefined
  // The history ends with an earlier attempt, which is not what the job waits for now.
  if (job.waitingFor !== undefined) return undefined
  const pool = job.missing ? MISSING[job.missing] : job.poolFailing && POOL_FAILING
  return [lastSetbackOf(job), pool].filter(Boolean).join(' ') || undefined
}

function lastSetbackOf({ state, error, history }: JobRecord): string | undefined {
  const last = history?.at(-1)
  if (last?.outcome === 'postponed' && state === 'scheduled') return `The handler postponed attempt ${last.attempt}.`
  // `retry()` clears the error, and keeps the history.
  if (last?.outcome !== 'failed' || error === undefined) return undefined
  const status = statusOf(last.error)
  const kind = last.transient ? ' with a transient error' : ''
  return `Attempt ${last.attempt} failed${kind}${status === undefined ? '' : ` (HTTP status ${status})`}.`
}

/** A handler may have wrapped its client's error, or passed a response as the cause. */
function statusOf(error: AttemptError | undefined): number | undefined {
  return error && (error.status ?? statusOf(error.cause))
}
