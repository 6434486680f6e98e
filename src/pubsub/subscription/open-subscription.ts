import type { GapReason } from '../common/gaps.ts'
import type { QueuedPublication } from '../common/queued-publication.ts'
import type { Subscription } from '../common/types.ts'
import type { Settled } from '../core/queue-types.ts'
import type { HandlerPolicy } from './handler-loop.ts'
import type { OrderedSubscription } from './ordered-subscription.ts'

/** A subscription of any way, as the node tracks it. */
export interface OpenSubscription extends Subscription, OrderedSubscription {
  ready: Promise<void>
  /** Aborted when the subscription is closed. */
  readonly signal: AbortSignal
  /** The number of log entries that it has yet to fetch. */
  unfetched?(): number
  /** Fails a loop with `ERR_GAP` if the subscription acknowledges its messages. */
  gap?(publisher: string, reason: GapReason): void
  /** Prepares it for a handler, if it can deliver a message again. Call it before the first loop. */
  handleWith?(policy: HandlerPolicy): void
  /** Takes one of its dead letters. */
  replay?(publisher: string, topic: string, bytes: Uint8Array, settled: Settled): void
  /** The unread messages in memory. */
  buffered(): Iterable<QueuedPublication>
}
