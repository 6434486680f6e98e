/** Entry point for totally ordered publish-subscribe. */

import type { Message } from '../../../../protocols/envelope/message/message.ts'
import { encodeAcknowledgement } from '../../../../protocols/publish-subscribe/codec.ts'
import { FRAME } from '../../../../protocols/publish-subscribe/constants.ts'
import { atMost } from '../../../base/deadline.ts'
import { groupEntry } from '../../../consensus/total-order/sequences.ts'
import type { PublishResult } from '../../../messaging/types.ts'
import type { PublicationOrdering } from '../../common/ordered-types.ts'
import type { PublishOptions, SubscribeOptions } from '../../common/types.ts'
import type { PositionStorage } from '../../reader/position-store.ts'
import type { OpenSubscription } from '../../subscription/open-subscription.ts'
import type { WayContext } from '../../way.ts'
import { OrderedPublisher } from './ordered-publisher.ts'
import { OrderedSubscriptions } from './ordered-subscriptions.ts'

/** A subscription is announced after this delay even if a group has not supplied its start position. */
const MAX_ANNOUNCE_DELAY_MS = 500

interface OrderedPublicationsComponents extends WayContext {
  readonly ordering: PublicationOrdering
  /** The other nodes with at-least-once subscriptions to the topic. */
  subscribedPeers(topic: string): readonly { peer: string }[]
}

/** Publications are appended to a consensus group's log, from which all subscribers read them. */
export class OrderedPublications {
  readonly publisher: OrderedPublisher
  readonly #components: OrderedPublicationsComponents
  readonly #subscriptions: OrderedSubscriptions

  constructor(components: OrderedPublicationsComponents) {
    this.#components = components
    const { clock, ordering, local, reliableLocal, stats, limits, emit } = components
    this.publisher = new OrderedPublisher(components, (topic, group) => this.#reportMissed(topic, group))
    this.#subscriptions = new OrderedSubscriptions({
      clock,
      ordering,
      local,
      stats,
      emit,
      linger: limits.log.cursor,
      count: (topic) => local.matching(topic).length + reliableLocal.matching(topic).length,
      acknowledge: (publisher, token, subscribers) => this.#acknowledge(publisher, token, subscribers)
    })
  }

  /** Resolves once the publication is committed. */
  async publish(message: Message, options: PublishOptions): Promise<PublishResult> {
    const { publisher, stats } = this.#components
    const publication = publisher.encode(message)
    const sequence = await this.publisher.publish(message, publication, 0, options)
    stats.published++
    const { topic } = publication
    const subscribers = publisher.known(topic)
    return { id: message.id, topic, path: 'group', sequence, subscribers, peers: [], acknowledged: false }
  }

  /**
   * Resolves once the subscription reads all groups and is announced. Publishers rely on the announcement, so it waits
   * for the readers, but only briefly: unordered publications must not depend on a group.
   */
  async join(
    subscription: OpenSubscription,
    options: SubscribeOptions,
    announce: () => Promise<void>,
    storage: PositionStorage | undefined
  ): Promise<void> {
    const reading = this.#subscriptions.join(subscription, options, storage)
    if (reading === undefined) return announce()
    await Promise.all([atMost(reading, this.#components.clock, MAX_ANNOUNCE_DELAY_MS).then(announce), reading])
  }

  /** See `OrderedSubscriptions.started`. */
  started(subscription: OpenSubscription): Promise<void> {
    return this.#subscriptions.started(subscription)
  }

  leave(subscription: OpenSubscription): Promise<void> {
    return this.#subscriptions.leave(subscription)
  }

  stop(): void {
    this.#subscriptions.stop()
  }

  /** Reports subscribers that will miss the publication because they have not opened the group. */
  #reportMissed(topic: string, group: string): void {
    const { view, membership, coalescer, emit } = this.#components
    const entry = groupEntry(group)
    for (const { peer } of [...view.table.match(topic), ...this.#components.subscribedPeers(topic)]) {
      // Membership discards the entries of a peer that it declares dead.
      if (view.isAbsent(peer) || membership.member(peer)?.entries.has(entry) !== false) continue
      coalescer.note(`unread ${group} ${peer}`, 0, (frames) =>
        emit({ kind: 'undelivered', peer, reason: `the peer has not opened the group ${group}`, frames })
      )
    }
  }

  #acknowledge(publisher: string, token: number, subscribers: number): void {
    const { self, acknowledgements, outbound } = this.#components
    if (publisher === self) acknowledgements.answer(self, token, subscribers)
    else outbound.signal(publisher, FRAME.acknowledgement, encodeAcknowledgement({ token, subscribers }))
  }
}
