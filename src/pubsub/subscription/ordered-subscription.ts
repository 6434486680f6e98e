import type { MeshError } from '../../../protocols/errors.ts'
import type { LogOffset } from '../common/types.ts'
import type { Feed } from './feed.ts'

/** The interface that a subscription offers to total-order readers. */
export interface OrderedSubscription {
  readonly owner: string
  readonly pattern: string
  /** If true, reading pauses while the subscription is `full`. Otherwise it handles overflow itself. */
  readonly paced: boolean
  readonly full: boolean
  /** Called when the subscription is no longer full. */
  onCapacity: (() => void) | undefined
  /** Returns true if the subscription will report the message to `feed` once it is settled. */
  offerOrdered(publisher: string, topic: string, bytes: Uint8Array, offset: LogOffset, feed: Settling): boolean
  /** Whether a gap fails its loops in addition to emitting an event. */
  readonly throwsOnGap: boolean

  gapOrdered(gap: () => MeshError, offset?: LogOffset, feed?: Settling): void
}

export type Settling = Pick<Feed, 'settled'>
