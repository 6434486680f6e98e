import type { Message } from '../../protocols/envelope/message/message.ts'
import { MeshError } from '../../protocols/errors.ts'
import { fitsShare } from '../base/core/flow/fair-share.ts'
import { isOAuthName } from '../base/core/oauth-name.ts'
import { channelOfPattern, validatePattern } from '../base/core/topic.ts'
import { covers } from '../base/core/topic-pattern.ts'
import { handled } from '../base/deadline.ts'
import { checkSubscribe, deliveryOf } from './common/options.ts'
import type { SubscribeOptions, Subscription, SubscriptionLag } from './common/types.ts'
import { HandlerLetters, type HandlerLettersComponents } from './handler-letters.ts'
import type { Obstacle } from './interest/pinned-publishers.ts'
import type { ReplicatedWay } from './replicated/replicated-way.ts'
import { HANDLED } from './subscription/handler-loop.ts'
import type { OpenSubscription } from './subscription/open-subscription.ts'
import type { Way, WayContext } from './way.ts'

type SubscriptionKind = 'local' | 'reliable' | 'queue' | 'replicated'

export interface SubscriptionsComponents
  extends HandlerLettersComponents,
    Pick<WayContext, 'codec' | 'rendezvous' | 'membership'> {
  /** The way that opens each kind of subscription. */
  readonly ways: Readonly<Record<SubscriptionKind, Required<Pick<Way, 'subscribe'>>>>
  /** Every subscription also reads the consensus groups, whatever its kind. */
  readonly groups: Pick<ReplicatedWay, 'join' | 'ordered' | 'leave' | 'forget' | 'keepLetter'>
  /** Whether the queue group has a known member on another node. */
  hasRemoteMember(queue: string): boolean
  /** Called after a subscription was opened. */
  opened(): void
}

/** Opens subscriptions through their ways, and tracks the open ones. */
export class Subscriptions {
  readonly letters: HandlerLetters
  readonly #c: SubscriptionsComponents
  readonly #open = new Map<OpenSubscription, SubscribeOptions>()
  /** The number of open subscriptions of each agent. */
  readonly #counts = new Map<string, number>()
  readonly #yielded = new WeakSet<object>()

  constructor(components: SubscriptionsComponents) {
    this.#c = components
    this.letters = new HandlerLetters(components)
  }

  /** Throws `ERR_CONFIG`, `ERR_LIMIT` or `ERR_NO_DATA_DIR`. */
  open(
    pattern: string,
    options: SubscribeOptions,
    owner: string,
    onClosed: (subscription: Subscription) => void
  ): Subscription {
    const { ways, groups, opened } = this.#c
    validatePattern(pattern)
    const limits = checkSubscribe(options)
    const { subscriptions: limit } = this.#c.limits
    const { size } = this.#open
    if (size >= limit && !fitsShare(limit, size, this.#counts.get(owner) ?? 0)) {
      throw new MeshError('ERR_LIMIT', `A node cannot have more than ${limit} subscriptions. Close unused ones.`)
    }
    const { subscription, announce, failed } = ways[kindOf(options)].subscribe({
      pattern,
      options,
      limits,
      owner,
      closed: (closed) => {
        this.#open.delete(closed)
        this.#count(owner, -1)
        onClosed(closed)
      },
      left: (closed) => groups.leave(closed),
      forgotten: (closed) => groups.forget(closed, options)
    })
    this.#open.set(subscription, options)
    this.#count(owner, 1)
    if (HANDLED in options) this.letters.attach(subscription, options)
    // Broadcasts reach the other at-most-once subscriptions from outside the view.
    const isListed = kindOf(options) !== 'local' || channelOfPattern(pattern) === undefined
    const announceAll = isListed ? this.#listing(subscription, announce) : announce
    const announced = groups.join(subscription, options, announceAll)
    // Awaiting `ready` is optional.
    announced.catch((error) => failed?.(error))
    // The voters serve a replicated subscription, so their answer is enough.
    const needsJoin = !this.#c.membership.isJoined && options.durable !== 'replicated'
    const known = needsJoin ? this.#joined(subscription, announced) : announced
    subscription.ready = handled(known.then(() => groups.ordered?.started(subscription)))
    opened()
    return subscription
  }

  #count(owner: string, change: 1 | -1): void {
    const count = (this.#counts.get(owner) ?? 0) + change
    if (count > 0) this.#counts.set(owner, count)
    else this.#counts.delete(owner)
  }

  all(): OpenSubscription[] {
    return [...this.#open.keys()]
  }

  /**
   * Waits until the mesh has the announcement. If the node cannot join, no other publisher is reachable, and the
   * subscription is ready for the node's own.
   */
  async #joined({ pattern, signal }: OpenSubscription, announced: Promise<void>): Promise<void> {
    const { membership, rendezvous } = this.#c
    await Promise.all([announced, membership.whenJoined({ signal })?.catch(() => signal.throwIfAborted())])
    await membership.announced(membership.version, { signal })
    await rendezvous.listed(pattern)
  }

  /** Lists the subscription for publishers outside the view, and extends `announce` to wait for them. */
  #listing({ pattern, signal }: OpenSubscription, announce: () => Promise<void>): () => Promise<void> {
    const { rendezvous } = this.#c
    rendezvous.list(pattern, signal)
    return async () => {
      await announce()
      if (!rendezvous.active) return
      await rendezvous.listed(pattern)
      signal.throwIfAborted()
    }
  }

  /** Reports a publisher of the listed pattern to the subscriptions that it cannot serve. */
  unserved(publisher: string, listed: string, obstacle: Obstacle): void {
    const reason = obstacle === 'unreachable' ? obstacle : 'view-full'
    for (const [subscription, options] of this.#open) {
      const isAffected = {
        local: false,
        replicated: true,
        reliable: true,
        // The publisher may serve another member.
        queue: obstacle !== 'subscriber-full' && !this.#c.hasRemoteMember(options.queue ?? '')
      }[kindOf(options)]
      if (isAffected && covers(listed, subscription.pattern)) subscription.gap(publisher, reason)
    }
  }

  /** Yields each unread message of the publisher once, with the agent that will read it. */
  *unread(publisher: string): Iterable<[owner: string, message: Message]> {
    for (const subscription of [...this.#open.keys()]) {
      for (const publication of subscription.buffered()) {
        if (publication.publisher !== publisher || this.#yielded.has(publication)) continue
        this.#yielded.add(publication)
        try {
          yield [subscription.owner, this.#c.codec.header(publication.bytes, publisher, publication.head)]
        } catch {
          // The subscription counts it as malformed when it is read.
        }
      }
    }
  }

  /** One element for each agent and pattern. */
  lag(): SubscriptionLag[] {
    const lags = new Map<string, SubscriptionLag>()
    for (const subscription of this.#open.keys()) {
      const { pattern } = subscription
      // The owner becomes a metric label, and there is no limit to the number of OAuth callers.
      const owner = isOAuthName(subscription.owner) ? '@oauth' : subscription.owner
      const key = `${pattern} ${owner}`
      const { queued, delivered, dropped } = subscription.stats()
      const sum = lags.get(key) ?? { owner, pattern, messages: 0, delivered: 0, dropped: 0 }
      sum.messages += queued + subscription.unfetched()
      sum.delivered += delivered
      sum.dropped += dropped
      lags.set(key, sum)
    }
    return [...lags.values()]
  }

  async close(): Promise<void> {
    // If a cursor cannot be saved, its messages are redelivered after the restart.
    await Promise.allSettled([...this.#open.keys()].map((subscription) => subscription.close()))
  }
}

function kindOf(options: SubscribeOptions): SubscriptionKind {
  if (options.queue !== undefined) return 'queue'
  if (options.durable === 'replicated') return 'replicated'
  return deliveryOf(options) === 'at-least-once' ? 'reliable' : 'local'
}
