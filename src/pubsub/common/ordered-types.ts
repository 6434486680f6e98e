import type { OrderingGroups } from '../../consensus/total-order/types.ts'
import type { TopicAuthorizer } from './topic-authorizer.ts'

/** The dependencies of totally ordered publish-subscribe. */
export interface PublicationOrdering {
  readonly groups: OrderingGroups
  /** Returns a copy of the encoded message with its sequence number added. */
  number(bytes: Uint8Array, number: number): Uint8Array
  readonly admission: Pick<TopicAuthorizer, 'mayDeliverCommitted'>
}

export type OrderedEvent =
  /**
   * A subscription missed these sequence numbers because the group no longer retains them. `from` is undefined if the
   * start is unknown. Either `key` or `topic` identifies the sequence.
   */
  | {
      kind: 'sequence-gap'
      group: string
      topic: string | undefined
      key: string | undefined
      from: number | undefined
      to: number
      /** The subscribing agent, or `''` for all local subscriptions without backpressure. */
      owner: string
      pattern: string
    }
  /**
   * The group's log was replaced by an older copy while a durable subscription was closed. It is read from the start.
   */
  | { kind: 'sequence-rewound'; group: string; owner: string; pattern: string }
