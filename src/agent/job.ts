/** The job type that handlers process, and helpers to classify and refuse jobs. */

import type { WireMessage } from '../../protocols/envelope/wire-message.ts'
import { MeshError } from '../../protocols/errors.ts'
import type { Inbound } from '../messaging/inbound.ts'
import type { ServedCall } from '../messaging/served-call.ts'

/** A message or request that has arrived for a handler. */
export type Job = Inbound | ServedCall

export function isCall(job: Job): job is ServedCall {
  return 'stream' in job
}

export function isCausal(job: Job): boolean {
  return job.message.guarantee?.ordering === 'causal'
}

/** Whether the sender takes the job back without counting an attempt. */
export function isReturnable(job: Job): boolean {
  if (isCall(job)) return job.returnable === true
  const { extra } = job.message as WireMessage
  // A redirected message has another sender, and a message in total order has a position on this node.
  return job.lease?.returnable === true && extra?.hops === undefined && extra?.sequence === undefined
}

/** Whether the sender named this node or one instance. */
export function isAddressed(job: Job): boolean {
  return job.instance !== undefined || job.message.routing?.peer !== undefined
}

/** The key that chooses the job's instance. The retry of an at-least-once replicated job may go to any. */
export function affinityKeyOf({ message: { routing, guarantee }, job }: Job): string | undefined {
  return job !== undefined && job.attempt > 1 && guarantee?.mode !== 'exactly-once' ? undefined : routing?.key
}

/** Whether any other instance of the agent could take the job. */
export function isMovable(job: Job): boolean {
  if (job.job?.isHome === true) return false
  return isReturnable(job) && !isAddressed(job) && (affinityKeyOf(job) === undefined || job.job?.mayLeave === true)
}

/** Whether the job would go to another instance if its key did. */
export function isKeyed(job: Job): boolean {
  return isReturnable(job) && !isAddressed(job) && affinityKeyOf(job) !== undefined
}

export function refuse(job: Job, error: MeshError): void {
  if (isCall(job)) job.fail(error)
  else job.refuse(error)
}

/** Shared by all returned jobs, because a stack trace costs more than the return itself. */
export const RETURNED: MeshError = new MeshError('ERR_RETURNED', 'The worker returned the job without starting it.')

/** Confirms that a job has committed nothing on this node and never will. */
export const INTERRUPTED: MeshError = new MeshError('ERR_INTERRUPTED', 'The worker stopped before it finished the job.')

/** Rejects the steps of an attempt that the handler has ended. */
export const ATTEMPT_OVER: MeshError = new MeshError(
  'ERR_SETTLED',
  'The attempt is over: the job was acknowledged, postponed or rejected, or its handler has ended. Await each step.'
)

/**
 * Whether the sender of an exactly-once message may be in doubt about an earlier copy. Only `INTERRUPTED` then frees
 * the message from this node.
 */
export function needsConfirmation(job: Job): boolean {
  return (
    !isCall(job) &&
    job.attempt > 1 &&
    job.message.guarantee?.mode === 'exactly-once' &&
    job.lease?.interruptible === true
  )
}

/** The handler that a run belongs to. */
export interface RunOwner {
  readonly agent: string
  readonly prefetch: { readonly meanRunMs: number | undefined }
}
