import type { Subscription } from '../common/types.ts'
import type { Feed } from './feed.ts'
import type { OrderedSubscription } from './ordered-subscription.ts'
import type { Publication } from './subscription-spill.ts'

/** A subscription of any way, as the node tracks it. */
export interface OpenSubscription extends Subscription, OrderedSubscription {
  ready: Promise<void>
  /** Aborted when the subscription is closed. */
  readonly signal: AbortSignal
  /** Set if the subscription reads publishers' logs. */
  readonly feed?: Feed | undefined
  /** The unread messages in memory. */
  buffered(): Iterable<Publication>
}
