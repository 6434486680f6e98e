/** The work items that handlers process, and helpers to classify and refuse them. */

import type { WireMessage } from '../../protocols/envelope/header/wire-message.ts'
import type { RetryOptions } from '../../protocols/errors.ts'
import { MeshError } from '../../protocols/errors.ts'
import type { ServedCall } from '../messaging/calls/served-call.ts'
import type { Inbound } from '../messaging/point-to-point/inbound.ts'

/** A message or request that has arrived for a handler. */
export type WorkItem = Inbound | ServedCall

export function isCall(item: WorkItem): item is ServedCall {
  return 'stream' in item
}

export function isCausal(item: WorkItem): boolean {
  return item.message.guarantee?.ordering === 'causal'
}

/** Whether the item is a replayed dead letter. Its attempt number cannot show that. */
export function isReplay({ message }: Pick<WorkItem, 'message'>): boolean {
  return (message as WireMessage).extra?.replayed === true
}

/** Whether the sender takes the item back without counting an attempt. */
export function isReturnable(item: WorkItem): boolean {
  if (isCall(item)) return item.returnable === true
  const { extra } = item.message as WireMessage
  // A redirected message has another sender, and a message in total order has a position on this node.
  return item.lease !== undefined && extra?.hops === undefined && extra?.sequence === undefined
}

/** Whether the message is at least once, although its sender has settled it on sending and keeps no copy. */
export function isUnrepeatable(item: WorkItem): boolean {
  if (isCall(item) || item.timeout !== undefined || item.subscription !== undefined) return false
  return item.message.guarantee?.mode === 'at-least-once'
}

/** Whether the sender named this node or one instance. */
export function isAddressed(item: WorkItem): boolean {
  return item.instance !== undefined || item.message.routing?.peer !== undefined
}

/** The key that chooses the item's instance. The retry of an at-least-once replicated job may go to any. */
export function affinityKeyOf({ message: { routing, guarantee }, job }: WorkItem): string | undefined {
  return job !== undefined && job.attempt > 1 && guarantee?.mode !== 'exactly-once' ? undefined : routing?.key
}

/** Whether any other instance of the agent could take the item. */
export function isMovable(item: WorkItem): boolean {
  if (item.job?.isHome === true) return false
  return isReturnable(item) && !isAddressed(item) && (affinityKeyOf(item) === undefined || item.job?.mayLeave === true)
}

/** Whether the item would go to another instance if its key did. */
export function isKeyed(item: WorkItem): boolean {
  return isReturnable(item) && !isAddressed(item) && affinityKeyOf(item) !== undefined
}

export function refuse(item: WorkItem, error: MeshError): void {
  if (isCall(item)) item.fail(error)
  else item.refuse(error)
}

/** Refuses a message. An at-most-once sender gets no answer, so its loss is reported to `host`. */
export function reject(
  host: { dropped(inbound: Inbound, error: unknown): void },
  inbound: Inbound,
  error: unknown
): void {
  if (inbound.timeout === undefined) host.dropped(inbound, error)
  inbound.refuse(error)
}

/** Shared by all returned items, because a stack trace costs more than the return itself. */
export const RETURNED: MeshError = new MeshError('ERR_RETURNED', 'The worker returned the job without starting it.')

/** Confirms that an item has committed nothing on this node and never will. */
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
export function needsConfirmation(item: WorkItem): boolean {
  return (
    !isCall(item) && item.attempt > 1 && item.message.guarantee?.mode === 'exactly-once' && item.lease !== undefined
  )
}

/** The handler that a run belongs to. */
export interface RunOwner {
  readonly agent: string
  readonly retries: RetryOptions | undefined
  readonly prefetch: { readonly meanRunMs: number | undefined }
}
