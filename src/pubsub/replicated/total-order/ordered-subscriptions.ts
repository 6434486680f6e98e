/** Connects local subscriptions to readers of the consensus groups' logs. */

import { MeshError } from '../../../../protocols/errors.ts'
import { CONTROL_PLANE } from '../../../base/core/control-plane.ts'
import { validateTopic } from '../../../base/core/topic.ts'
import { withDeadline } from '../../../base/deadline.ts'
import type { Clock } from '../../../base/ports.ts'
import { type Sequenced, SequenceReader } from '../../../consensus/total-order/sequence-reader.ts'
import { topicOf } from '../../../consensus/total-order/sequences.ts'
import { gapEvent } from '../../common/gaps.ts'
import type { OrderedEvent, PublicationOrdering } from '../../common/ordered-types.ts'
import type { PubSubStats } from '../../common/stats.ts'
import type { SubscribeOptions } from '../../common/types.ts'
import { logStartOf } from '../../log/log-start.ts'
import { type PositionStorage, PositionStore } from '../../reader/position-store.ts'
import type { LocalSubscriptions } from '../../subscription/local-subscriptions.ts'
import type { OpenSubscription } from '../../subscription/open-subscription.ts'
import type { LocalSubscription } from '../../subscription/subscription.ts'
import { OrderedCursors } from '../cursors.ts'
import { waitReady } from '../wait-ready.ts'
import { OrderedFeed } from './ordered-feed.ts'

/** How much longer `ready` waits for a late group. */
const LATE_TIMEOUT_MS = 3_000
/** No publication precedes this index. Unlike a reader from index 1, a reader from here reports what was compacted. */
const WHOLE_LOG = 2

export interface OrderedSubscriptionsComponents {
  readonly clock: Clock
  readonly ordering: PublicationOrdering
  readonly local: LocalSubscriptions<LocalSubscription>
  readonly stats: PubSubStats
  /** Time between cursor writes, in ms. */
  readonly linger: number
  /** The number of local subscriptions to the topic. */
  count(topic: string): number
  acknowledge(publisher: string, token: number, subscribers: number): void
  emit(event: OrderedEvent): void
}

/**
 * Subscriptions without backpressure share one reader per group. The others have their own, so that they delay no one
 * else. Groups are read only while subscriptions exist.
 */
export class OrderedSubscriptions {
  readonly #c: OrderedSubscriptionsComponents
  readonly #shared = new Map<string, SequenceReader>()
  readonly #feeds = new Map<OpenSubscription, OrderedFeed>()
  /** Every subscription, with the groups whose start position was late. */
  readonly #all = new Map<OpenSubscription, Map<string, () => Promise<void>>>()
  /** The subscriptions whose `ready` can no longer report a late group. */
  readonly #ready = new WeakSet<OpenSubscription>()
  /**
   * The at-least-once subscriptions that became ready before the control plane was known to have ordered a publication.
   * Their node may be away when it does, and open it late, so they read its whole log.
   */
  readonly #predating = new WeakSet<OpenSubscription>()
  #stopped = false

  constructor(parts: OrderedSubscriptionsComponents) {
    this.#c = parts
    parts.ordering.groups.onOpened((group) => this.#opened(group))
  }

  /**
   * Resolves once each group is being read or is late. Returns undefined if no group is open.
   * Rejects with `ERR_STORAGE`.
   */
  join(
    subscription: OpenSubscription,
    { name, from, durable }: SubscribeOptions,
    storage: PositionStorage | undefined
  ): Promise<unknown> | undefined {
    const { clock, ordering, linger, emit } = this.#c
    const lateGroups = new Map<string, () => Promise<void>>()
    const late = (group: string, started: () => Promise<void>): void => {
      if (this.#ready.has(subscription)) this.#feeds.get(subscription)?.startAtFirst(group)
      else lateGroups.set(group, started)
    }
    this.#all.set(subscription, lateGroups)
    if (subscription.paced) {
      const cursors = storage && new OrderedCursors(storage, subscription.owner, name!)
      const parts = { clock, ordering, subscription, cursors, linger, late, emit }
      const isFromStart = logStartOf({ from, durable }).kind === 'start'
      // The record is read before this subscription can write its own, so it is that of an earlier holder.
      const record = storage && !isFromStart ? new PositionStore(storage, subscription.owner, name!).load() : undefined
      const isResumed = record?.then(Boolean, () => true)
      this.#feeds.set(subscription, new OrderedFeed({ ...parts, fromStart: isResumed ?? isFromStart }))
    }
    // The shared reader is always needed, because it sends the acknowledgements for all subscriptions.
    const reading = [...ordering.groups.names].flatMap((group) => [
      waitReady(this.#share(group).ready, clock, () => {
        if (!subscription.paced) late(group, () => this.#shared.get(group)?.answered ?? Promise.resolve())
      }),
      this.#feeds.get(subscription)?.read(group)
    ])
    return reading.length === 0 ? undefined : Promise.all(reading)
  }

  /** Follows `join`, and waits for the late groups. The subscription stays open after `ERR_NO_QUORUM`. */
  async started(subscription: OpenSubscription): Promise<void> {
    const { pattern, signal } = subscription
    this.#ready.add(subscription)
    if (subscription.acknowledges && !this.#c.ordering.groups.mayOrder(CONTROL_PLANE)) this.#predating.add(subscription)
    const waits = Array.from(this.#all.get(subscription) ?? [], ([group, started]) => {
      // No node publishes in total order now, but one may begin before the group answers.
      if (!this.#c.ordering.groups.mayOrder(group)) return this.#feeds.get(subscription)?.startAtFirst(group)
      const message =
        `The subscription to "${pattern}" would miss publications in total order, because no replica of the group "${group}" has answered. ` +
        'Start or connect one of its voters.'
      const unread = (): MeshError => new MeshError('ERR_NO_QUORUM', message, { details: { group } })
      return withDeadline(started(), this.#c.clock, { timeout: LATE_TIMEOUT_MS, signal }, unread)
    })
    await Promise.all(waits)
  }

  /** Resolves once durable cursors are on disk. Rejects with `ERR_STORAGE`. */
  async leave(subscription: OpenSubscription): Promise<void> {
    const feed = this.#feeds.get(subscription)
    this.#feeds.delete(subscription)
    this.#all.delete(subscription)
    if (this.#all.size === 0) this.#stopShared()
    await feed?.close()
  }

  stop(): void {
    this.#stopped = true
    this.#stopShared()
  }

  async #opened(group: string): Promise<void> {
    if (this.#all.size === 0 || this.#stopped) return
    const shared = waitReady(this.#share(group, false).ready, this.#c.clock, () => {})
    // A failed cursor write is retried with the next publication.
    const feeds = Array.from(this.#feeds, ([subscription, feed]) =>
      feed.read(group, false, group === CONTROL_PLANE && this.#predating.has(subscription) ? WHOLE_LOG : undefined)
    )
    await Promise.allSettled([shared, ...feeds])
  }

  #share(group: string, awaited = true): SequenceReader {
    let reader = this.#shared.get(group)
    if (reader !== undefined) return reader
    const { clock, ordering, local, emit } = this.#c
    reader = new SequenceReader({
      clock,
      client: ordering.groups.find(group)!,
      from: undefined,
      awaited,
      open: () => true,
      begins: () => {},
      deliver: (sequenced) => this.#deliver(sequenced),
      missing: (missing) => {
        const topic = topicOf(missing.sequence)
        const concerned = (topic === undefined ? local.all() : local.matching(topic)).some(({ paced }) => !paced)
        if (concerned) emit(gapEvent(group, missing, '', topic ?? '>'))
      },
      passed: () => {}
    })
    this.#shared.set(group, reader)
    return reader
  }

  #stopShared(): void {
    for (const reader of this.#shared.values()) reader.stop()
    this.#shared.clear()
  }

  #deliver({ number, publication }: Sequenced): void {
    const { local, ordering, stats, count, acknowledge } = this.#c
    const { topic, publisher, token, bytes } = publication
    if (!isTopic(topic) || !ordering.admission.mayDeliverCommitted(publisher, topic, bytes)) return
    const wanting = local.matching(topic).filter(({ paced }) => !paced)
    if (wanting.length > 0) {
      const numbered = ordering.number(bytes, number)
      for (const subscription of wanting) subscription.offer(publisher, topic, numbered)
      stats.delivered += wanting.length
    }
    const subscribers = token === 0 ? 0 : count(topic)
    if (subscribers > 0) acknowledge(publisher, token, subscribers)
  }
}

function isTopic(topic: string): boolean {
  try {
    validateTopic(topic)
    return true
  } catch {
    return false
  }
}
