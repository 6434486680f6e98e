import type { Subscription } from '../common/types.ts'
import type { OrderedSubscription } from './ordered-subscription.ts'
import type { Publication } from './subscription-spill.ts'

/** A subscription of any way, as the node tracks it. */
export interface OpenSubscription extends Subscription, OrderedSubscription {
  ready: Promise<void>
  /** Aborted when the subscription is closed. */
  readonly signal: AbortSignal
  /** The number of log entries that it has yet to fetch. */
  unfetched?(): number
  /** The unread messages in memory. */
  buffered(): Iterable<Publication>
}
