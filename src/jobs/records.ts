/** Lookups and error messages that `node.jobs`, the command line and the HTTP gateway share. */

import { MeshError, RemoteError, type RemoteErrorShape, toRemoteShape } from '../../protocols/errors.ts'
import type { Clock } from '../base/ports.ts'
import type { GetJobOptions, JobError, JobRecord, JobState, Jobs, JobUpdate, WatchJobOptions } from './types.ts'

/** As the `after` option of `watch()`, it yields only states. */
export const SKIP_PROGRESS = 2 ** 31 - 1

type JobName = Pick<JobRecord, 'agent' | 'id'>

export function isFinished(state: JobState): boolean {
  return state === 'succeeded' || state === 'failed' || state === 'cancelled'
}

/** What a client that follows a job has seen of it. */
export function seenOf({ state, paused }: Pick<JobRecord, 'state' | 'paused'>): string {
  return paused ? `${state} (paused)` : state
}

/** Like `jobs.get()`, but rejects with `ERR_NO_JOB`. */
export async function requireJob(jobs: Jobs, { agent, id }: JobName, options: GetJobOptions): Promise<JobRecord> {
  const job = await jobs.get(agent, id, options)
  if (job === undefined) throw noJob(agent, id)
  return job
}

export function noJob(agent: string, id: string): MeshError {
  const summary = `Agent "${agent}" has no replicated job "${id}".`
  const remedy =
    "Check the agent and the id, and that it was sent with durable: 'replicated'. Otherwise it was purged or lost in a recovery, or its record has expired (limits.jobRetention, limits.finishedJobBytes, disk space)."
  return new MeshError('ERR_NO_JOB', `${summary} ${remedy}`, { details: { agent, id } })
}

export const MAY_HAVE_COMMITTED: RemoteErrorShape = toRemoteShape(
  new MeshError('ERR_ABORTED', 'The job may have committed before it was cancelled. Its worker did not answer.')
)

/** The child whose failure an error reports. */
export function childOf(error: unknown): JobName | undefined {
  return error instanceof RemoteError ? error.child : undefined
}

export function noSchedule(name: string): MeshError {
  return new MeshError('ERR_NO_JOB', `There is no schedule ${JSON.stringify(name)}. See the list of schedules.`)
}

/** Finds one schedule, or rejects with `ERR_NO_JOB`. */
export async function requireSchedule(jobs: Jobs, name: string, options: GetJobOptions): Promise<{ data?: unknown }> {
  const schedule = (await jobs.schedules(options)).find((each) => each.name === name)
  if (schedule === undefined) throw noSchedule(name)
  return schedule
}

/** Like `jobs.watch()`, but simply ends at the timeout, however short it is. */
export async function* watchUntil(
  jobs: Jobs,
  { agent, id }: JobName,
  { after, timeout, signal }: WatchJobOptions & { signal: AbortSignal },
  clock: Clock
): AsyncGenerator<JobUpdate> {
  const expiry = new AbortController()
  const timer = timeout === undefined ? undefined : clock.after(timeout, () => expiry.abort())
  try {
    yield* jobs.watch(agent, id, { after, signal: AbortSignal.any([signal, expiry.signal]) })
  } catch (error) {
    if (!expiry.signal.aborted) throw error
  } finally {
    timer?.cancel()
  }
}

/** Whether `jobs.result()` resolves. A job that has succeeded with an error has a result only if its commit stored one. */
export function hasResult({ state, error, result }: JobRecord): boolean {
  return state === 'succeeded' && (error === undefined || result !== undefined)
}

/** Why a finished job has no result. */
export function failureOf(job: JobRecord): JobError {
  const { state, error } = job
  if (error !== undefined && (state !== 'cancelled' || error.code === 'ERR_ABORTED')) return error
  return new MeshError('ERR_ABORTED', `${describeJob(job)} was cancelled.`)
}

/** Explains why `cancel()` or `retry()` resolved with false. */
export function unchangedError(job: JobRecord, action: 'cancel' | 'retry'): MeshError {
  const { agent, id, state, undo } = job
  const rule =
    action === 'cancel'
      ? 'Only an unfinished job, or one with unfinished children, can be cancelled'
      : 'Only a failed or cancelled job can be retried'
  const undoRule = action === 'cancel' ? 'An undo cannot be cancelled' : 'Retry it then'
  const problem =
    undo?.state === 'running'
      ? `is being undone, and will then be in the state "${undo.outcome}". ${undoRule}`
      : `is in the state "${state}". ${rule}`
  const message = `${describeJob(job)} ${problem}.`
  return new MeshError('ERR_CONFLICT', message, { details: { agent, id, state } })
}

export function describeJob({ agent, id }: JobName): string {
  return `Job ${JSON.stringify(id)} of agent ${JSON.stringify(agent)}`
}
