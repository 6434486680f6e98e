import type { Message } from '../../protocols/envelope/message.ts'
import { MeshError } from '../../protocols/errors.ts'
import { channelOfPattern, validatePattern } from '../base/core/topic.ts'
import type { QueueLimits } from '../base/core/watermarks.ts'
import type { Coalescer } from '../telemetry/coalesce.ts'
import type { BroadcastChannels } from './broadcast/broadcast-channels.ts'
import type { PubSubLimits } from './common/limits.ts'
import { checkSubscribe, deliveryOf, readsLogs } from './common/options.ts'
import type { TopicAuthorizer } from './common/topic-authorizer.ts'
import type { PubSubComponents, SubscribeOptions, Subscription, SubscriptionLag } from './common/types.ts'
import type { InterestAnnouncer } from './interest/interest-announcer.ts'
import type { LogManager } from './log/log-manager.ts'
import type { PublishAckTracker } from './publish-ack-tracker.ts'
import type { QueueMembers } from './queue/queue-members.ts'
import type { ReliableReceiver } from './reliable/reliable-receiver.ts'
import type { OrderedPublications } from './replicated/ordered-publications.ts'
import type { Backpressure } from './subscription/backpressure.ts'
import type { LocalSubscriptions } from './subscription/local-subscriptions.ts'
import { ReliableSubscription } from './subscription/reliable-subscription.ts'
import { LocalSubscription } from './subscription/subscription.ts'

type SubscriptionComponents = [
  pattern: string,
  options: SubscribeOptions,
  limits: QueueLimits,
  owner: string,
  closed: (subscription: Subscription) => void
]

export interface SubscriptionsComponents {
  readonly components: PubSubComponents
  readonly limits: PubSubLimits
  readonly admission: TopicAuthorizer
  readonly local: LocalSubscriptions<LocalSubscription>
  readonly reliableLocal: LocalSubscriptions<ReliableSubscription>
  readonly channels: BroadcastChannels
  readonly announcer: InterestAnnouncer
  readonly pressure: Backpressure
  readonly reliablePressure: Backpressure
  readonly reliable: ReliableReceiver
  readonly logs: LogManager
  readonly queueMembers: QueueMembers
  readonly ackTracker: PublishAckTracker
  readonly ordered: OrderedPublications | undefined
  readonly coalescer: Coalescer
  readonly stopped: AbortSignal
}

/** Creates and tracks the node's subscriptions: at-most-once, at-least-once, log-based and queue group members. */
export class Subscriptions {
  readonly #components: SubscriptionsComponents
  /** The log-based subscriptions. */
  readonly #reading = new Set<ReliableSubscription>()
  readonly #yielded = new WeakSet<object>()

  constructor(components: SubscriptionsComponents) {
    this.#components = components
  }

  /** Throws `ERR_CONFIG`, `ERR_LIMIT` or `ERR_NO_DATA_DIR`. */
  open(
    pattern: string,
    options: SubscribeOptions,
    owner: string,
    onClosed: (subscription: Subscription) => void
  ): Subscription {
    validatePattern(pattern)
    const limits = checkSubscribe(options)
    const { subscriptions: limit } = this.#components.limits
    if (
      this.#components.local.size +
        this.#components.reliableLocal.size +
        this.#reading.size +
        this.#components.queueMembers.size >=
      limit
    ) {
      throw new MeshError('ERR_LIMIT', `A node cannot have more than ${limit} subscriptions. Close unused ones.`)
    }
    if (options.queue !== undefined) return this.#join(options.queue, pattern, options, limits, owner, onClosed)
    if (readsLogs(options)) return this.#openLogBased(pattern, options, limits, owner, onClosed)
    const delivery = deliveryOf(options)
    const interest = { pattern, delivery, linked: delivery === 'at-most-once' && options.overflow === 'reject' }
    const channel = channelOfPattern(pattern)
    let announced = false
    const closed = (subscription: Subscription) => {
      if (channel !== undefined) this.#components.channels.release(channel)
      if (announced) this.#components.announcer.remove(interest)
      onClosed(subscription)
    }
    const subscription =
      delivery === 'at-least-once'
        ? this.#openReliable(pattern, options, limits, owner, closed)
        : this.#openAtMostOnce(pattern, options, limits, owner, closed)
    if (channel !== undefined) this.#components.channels.need(channel)
    const announce = async (): Promise<void> => {
      subscription.signal.throwIfAborted()
      announced = true
      const added = this.#components.announcer.add(interest, subscription.signal)
      if (subscription instanceof ReliableSubscription)
        subscription.interest = this.#components.announcer.number(interest)
      await added
    }
    subscription.ready = this.#components.ordered?.join(subscription, options, announce) ?? announce()
    // Awaiting `ready` is optional.
    subscription.ready.catch(() => {})
    this.#components.ackTracker.changed()
    return subscription
  }

  #join(queue: string, ...[pattern, options, limits, owner, closed]: SubscriptionComponents): Subscription {
    const { queueMembers, ordered, ackTracker } = this.#components
    const { subscription, announce } = queueMembers.open(pattern, { ...options, queue }, limits, owner, (member) => {
      void ordered?.leave(member)
      closed(member)
    })
    subscription.ready = ordered?.join(subscription, options, announce) ?? announce()
    // Awaiting `ready` is optional.
    subscription.ready.catch(() => {})
    ackTracker.changed()
    return subscription
  }

  #openAtMostOnce(...[pattern, options, limits, owner, closed]: SubscriptionComponents): LocalSubscription {
    const { codec, emit, clock, overflow } = this.#components.components
    const subscription = new LocalSubscription(pattern, options, limits, owner, {
      overflow,
      stopping: () => this.#components.stopped.aborted,
      codec,
      emit,
      clock,
      pressure: this.#components.pressure,
      coalescer: this.#components.coalescer,
      closed: (subscription) => {
        this.#components.local.remove(subscription)
        void this.#components.ordered?.leave(subscription)
        closed(subscription)
      }
    })
    this.#components.local.add(subscription)
    return subscription
  }

  #openReliable(...[pattern, options, limits, owner, closed]: SubscriptionComponents): ReliableSubscription {
    const subscription = new ReliableSubscription(pattern, options, limits, owner, {
      ...this.#reliable(),
      closed: (subscription) => {
        this.#components.reliableLocal.remove(subscription)
        closed(subscription)
      }
    })
    if (this.#components.reliableLocal.size === 0) this.#components.reliable.forget()
    this.#components.reliableLocal.add(subscription)
    return subscription
  }

  #openLogBased(...[pattern, options, limits, owner, closed]: SubscriptionComponents): ReliableSubscription {
    this.#components.logs.check(owner, options)
    const subscription = new ReliableSubscription(pattern, options, limits, owner, {
      ...this.#reliable(),
      forgotten: (subscription) => this.#forgotten(subscription, options),
      closed: (subscription) => {
        this.#reading.delete(subscription)
        closed(subscription)
      }
    })
    this.#reading.add(subscription)
    this.#components.logs.feed(subscription, options, limits)
    if (this.#components.ordered === undefined) return subscription
    const { ready } = subscription
    subscription.ready = this.#components.ordered.join(subscription, options, () => ready)
    subscription.ready.catch((error) => subscription.fail(error))
    return subscription
  }

  /** The components shared by stream-based and log-based subscriptions. */
  #reliable() {
    const { components, reliablePressure: pressure, coalescer, admission, ordered } = this.#components
    const { codec, emit, clock } = components
    const left = async (subscription: ReliableSubscription): Promise<void> => ordered?.leave(subscription)
    return { codec, emit, clock, pressure, coalescer, admission, left }
  }

  async #forgotten(subscription: ReliableSubscription, { durable, name }: SubscribeOptions): Promise<void> {
    if (durable) await this.#components.ordered?.forget(subscription, name!)
  }

  #all() {
    const { local, reliableLocal, queueMembers } = this.#components
    return [...local.all(), ...reliableLocal.all(), ...this.#reading, ...queueMembers.all()]
  }

  /** Yields each unread message of the publisher once, with the agent that will read it. */
  *unread(publisher: string): Iterable<[owner: string, message: Message]> {
    for (const subscription of this.#all()) {
      for (const publication of subscription.buffered()) {
        if (publication.publisher !== publisher || this.#yielded.has(publication)) continue
        this.#yielded.add(publication)
        try {
          yield [subscription.owner, this.#components.components.codec.header(publication.bytes, publisher)]
        } catch {
          // The subscription counts it as malformed when it is read.
        }
      }
    }
  }

  /** One element for each agent and pattern. */
  lag(): SubscriptionLag[] {
    const lags = new Map<string, SubscriptionLag>()
    for (const subscription of this.#all()) {
      const { owner, pattern } = subscription
      const key = `${pattern} ${owner}`
      const unfetched = subscription instanceof ReliableSubscription ? (subscription.feed?.unfetched() ?? 0) : 0
      const { queued, delivered, dropped } = subscription.stats()
      const sum = lags.get(key) ?? { owner, pattern, messages: 0, delivered: 0, dropped: 0 }
      sum.messages += queued + unfetched
      sum.delivered += delivered
      sum.dropped += dropped
      lags.set(key, sum)
    }
    return [...lags.values()]
  }

  async close(): Promise<void> {
    const { local, reliableLocal, queueMembers } = this.#components
    for (const subscription of [...local.all(), ...reliableLocal.all(), ...queueMembers.all()])
      await subscription.close()
    // If a cursor cannot be saved, its messages are redelivered after the restart.
    await Promise.allSettled([...this.#reading].map((subscription) => subscription.close()))
  }
}
