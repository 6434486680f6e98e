import type { Message } from '../../../protocols/envelope/message.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { QueueLimits } from '../../core/flow/watermarks.ts'
import { channelOfPattern, validatePattern } from '../../core/pubsub/topic.ts'
import type { Coalescer } from '../telemetry/coalesce.ts'
import type { Admission } from './admission.ts'
import type { Announcer } from './announcer.ts'
import type { AssuredReceiver } from './assured-receiver.ts'
import { AssuredSubscription } from './assured-subscription.ts'
import type { Channels } from './channels.ts'
import type { EvidenceDesk } from './evidence.ts'
import type { PubSubLimits } from './limits.ts'
import type { LocalSubscriptions } from './local.ts'
import type { Logs } from './log/logs.ts'
import { checkSubscribe, deliveryOf, readsLogs } from './options.ts'
import type { OrderedPublications } from './ordered/ordered-publications.ts'
import type { Pressure } from './pressure.ts'
import type { QueueMembers } from './queue-members.ts'
import { LocalSubscription } from './subscription.ts'
import type { PubSubComponents, SubscribeOptions, Subscription, SubscriptionLag } from './types.ts'

type SubscriptionParts = [
  pattern: string,
  options: SubscribeOptions,
  limits: QueueLimits,
  owner: string,
  closed: (subscription: Subscription) => void
]

export interface SubscriptionsParts {
  readonly components: PubSubComponents
  readonly limits: PubSubLimits
  readonly admission: Admission
  readonly local: LocalSubscriptions<LocalSubscription>
  readonly assuredLocal: LocalSubscriptions<AssuredSubscription>
  readonly channels: Channels
  readonly announcer: Announcer
  readonly pressure: Pressure
  readonly patience: Pressure
  readonly assured: AssuredReceiver
  readonly logs: Logs
  readonly queueMembers: QueueMembers
  readonly evidence: EvidenceDesk
  readonly ordered: OrderedPublications | undefined
  readonly coalescer: Coalescer
  readonly stopped: AbortSignal
}

/** Creates and tracks the node's subscriptions: at-most-once, at-least-once, log-based and queue group members. */
export class Subscriptions {
  readonly #parts: SubscriptionsParts
  /** The log-based subscriptions. */
  readonly #reading = new Set<AssuredSubscription>()
  readonly #yielded = new WeakSet<object>()

  constructor(parts: SubscriptionsParts) {
    this.#parts = parts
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
    const { subscriptions: limit } = this.#parts.limits
    if (
      this.#parts.local.size + this.#parts.assuredLocal.size + this.#reading.size + this.#parts.queueMembers.size >=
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
      if (channel !== undefined) this.#parts.channels.release(channel)
      if (announced) this.#parts.announcer.remove(interest)
      onClosed(subscription)
    }
    const subscription =
      delivery === 'at-least-once'
        ? this.#openReliable(pattern, options, limits, owner, closed)
        : this.#openAtMostOnce(pattern, options, limits, owner, closed)
    if (channel !== undefined) this.#parts.channels.need(channel)
    const announce = async (): Promise<void> => {
      subscription.signal.throwIfAborted()
      announced = true
      const added = this.#parts.announcer.add(interest, subscription.signal)
      if (subscription instanceof AssuredSubscription) subscription.interest = this.#parts.announcer.number(interest)
      await added
    }
    subscription.ready = this.#parts.ordered?.join(subscription, options, announce) ?? announce()
    // Awaiting `ready` is optional.
    subscription.ready.catch(() => {})
    this.#parts.evidence.changed()
    return subscription
  }

  #join(queue: string, ...[pattern, options, limits, owner, closed]: SubscriptionParts): Subscription {
    const { queueMembers, ordered, evidence } = this.#parts
    const { subscription, announce } = queueMembers.open(pattern, { ...options, queue }, limits, owner, (member) => {
      void ordered?.leave(member)
      closed(member)
    })
    subscription.ready = ordered?.join(subscription, options, announce) ?? announce()
    // Awaiting `ready` is optional.
    subscription.ready.catch(() => {})
    evidence.changed()
    return subscription
  }

  #openAtMostOnce(...[pattern, options, limits, owner, closed]: SubscriptionParts): LocalSubscription {
    const { codec, emit, clock, overflow } = this.#parts.components
    const subscription = new LocalSubscription(pattern, options, limits, owner, {
      ...{ overflow, stopping: () => this.#parts.stopped.aborted },
      ...{ codec, emit, clock, pressure: this.#parts.pressure, coalescer: this.#parts.coalescer },
      closed: (subscription) => {
        this.#parts.local.remove(subscription)
        void this.#parts.ordered?.leave(subscription)
        closed(subscription)
      }
    })
    this.#parts.local.add(subscription)
    return subscription
  }

  #openReliable(...[pattern, options, limits, owner, closed]: SubscriptionParts): AssuredSubscription {
    const subscription = new AssuredSubscription(pattern, options, limits, owner, {
      ...this.#assured(),
      closed: (subscription) => {
        this.#parts.assuredLocal.remove(subscription)
        closed(subscription)
      }
    })
    if (this.#parts.assuredLocal.size === 0) this.#parts.assured.forget()
    this.#parts.assuredLocal.add(subscription)
    return subscription
  }

  #openLogBased(...[pattern, options, limits, owner, closed]: SubscriptionParts): AssuredSubscription {
    this.#parts.logs.check(owner, options)
    const subscription = new AssuredSubscription(pattern, options, limits, owner, {
      ...this.#assured(),
      forgotten: (subscription) => this.#forgotten(subscription, options),
      closed: (subscription) => {
        this.#reading.delete(subscription)
        closed(subscription)
      }
    })
    this.#reading.add(subscription)
    this.#parts.logs.feed(subscription, options, limits)
    if (this.#parts.ordered === undefined) return subscription
    const { ready } = subscription
    subscription.ready = this.#parts.ordered.join(subscription, options, () => ready)
    subscription.ready.catch((error) => subscription.fail(error))
    return subscription
  }

  /** The components shared by stream-based and log-based subscriptions. */
  #assured() {
    const { components, patience: pressure, coalescer, admission, ordered } = this.#parts
    const { codec, emit, clock } = components
    const left = async (subscription: AssuredSubscription): Promise<void> => ordered?.leave(subscription)
    return { codec, emit, clock, pressure, coalescer, admission, left }
  }

  async #forgotten(subscription: AssuredSubscription, { durable, name }: SubscribeOptions): Promise<void> {
    if (durable) await this.#parts.ordered?.forget(subscription, name!)
  }

  #all() {
    const { local, assuredLocal, queueMembers } = this.#parts
    return [...local.all(), ...assuredLocal.all(), ...this.#reading, ...queueMembers.all()]
  }

  /** Yields each unread message of the publisher once, with the agent that will read it. */
  *unread(publisher: string): Iterable<[owner: string, message: Message]> {
    for (const subscription of this.#all()) {
      for (const publication of subscription.buffered()) {
        if (publication.publisher !== publisher || this.#yielded.has(publication)) continue
        this.#yielded.add(publication)
        try {
          yield [subscription.owner, this.#parts.components.codec.decode(publication.bytes, publisher)]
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
      const unfetched = subscription instanceof AssuredSubscription ? (subscription.feed?.unfetched() ?? 0) : 0
      lags.set(key, {
        owner,
        pattern,
        messages: (lags.get(key)?.messages ?? 0) + subscription.stats().queued + unfetched
      })
    }
    return [...lags.values()]
  }

  async close(): Promise<void> {
    const { local, assuredLocal, queueMembers } = this.#parts
    for (const subscription of [...local.all(), ...assuredLocal.all(), ...queueMembers.all()])
      await subscription.close()
    // If a cursor cannot be saved, its messages are redelivered after the restart.
    await Promise.allSettled([...this.#reading].map((subscription) => subscription.close()))
  }
}
