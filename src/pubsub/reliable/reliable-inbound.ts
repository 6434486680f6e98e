/** Receiver-side state of a publisher's at-least-once stream. */

import type { NumberedBatch } from '../../../protocols/publish-subscribe/messages.ts'
import type { Link } from '../../links/types.ts'
import { PublisherEpoch } from '../core/publisher-epoch.ts'
import type { StreamReplica } from '../log/stream-replica.ts'
import type { ReliableSubscription } from '../subscription/reliable-subscription.ts'

/** The log position up to which all subscribed messages have arrived. */
export interface Reached {
  /** The publisher's incarnation. */
  epoch: number
  log: number
  sequence: number
  /** In steady time. */
  time: number
}

/** What is known of a publisher across its streams. */
export interface PublisherState {
  /** The highest announcement number of this node that the publisher is known to serve. */
  interest: number
  /** The latest values of `interest`, each with the sequence number above which the stream has served it. */
  readonly served: { interest: number; above: number }[]
  /** How far each subscription has read the log or its replicas, so that a catch-up does not repeat it. */
  readonly fetched: WeakMap<ReliableSubscription, number>
  /**
   * The highest sequence number that is known to match a subscription and that may not have reached it. Infinite after
   * an interrupted repair.
   */
  readonly owed: WeakMap<ReliableSubscription, number>
  /** The incarnation whose end this node has witnessed. */
  stoppedEpoch: number | undefined
}

export interface ReliableInbound {
  readonly state: PublisherState
  readonly currentEpoch: PublisherEpoch
  epoch: number
  stream: number
  /** The next expected batch number. */
  next: number
  taken: number
  /** The link of the latest frame. Cleared on close so that the connection's buffers can be collected. */
  link: Link | undefined
  /** Everything before `next` was received, repaired from a log or reported as lost. */
  complete: boolean
  /** The latest probe that a repair has held up. The publisher does not repeat it once it is acknowledged. */
  probe?: NumberedBatch | undefined
  /** Undefined until the first in-order frame. */
  reached: Reached | undefined
  /**
   * Subscriptions that have read past `reached` from replicas, with their positions. The stream will repeat those
   * messages.
   */
  ahead: Map<ReliableSubscription, number> | undefined
  /** Recent batches, kept for other subscribers. */
  replica: StreamReplica | undefined
}

/** In place of a stream's number, until the publisher's first frame. */
export const NO_STREAM = -1

export function newPublisherState(): PublisherState {
  return { interest: 0, served: [], fetched: new WeakMap(), owed: new WeakMap(), stoppedEpoch: undefined }
}

export function newInbound(epoch: number): ReliableInbound {
  return {
    state: newPublisherState(),
    currentEpoch: new PublisherEpoch(),
    epoch,
    stream: NO_STREAM,
    next: 1,
    taken: 0,
    link: undefined,
    complete: false,
    reached: undefined,
    ahead: undefined,
    replica: undefined
  }
}
