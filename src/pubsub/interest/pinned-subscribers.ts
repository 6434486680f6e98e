/** Publisher side of a partial view: keeps the listed subscribers of this node's topics in its view. */

import type { Listing } from '../../../protocols/subscriber-listings/messages.ts'
import { backoff } from '../../base/core/retry.ts'
import type { Timer } from '../../base/ports.ts'
import type { PubSubComponents } from '../common/types.ts'

export interface PinnedSubscribersComponents extends PubSubComponents {
  /** The peer's listing, unless it has expired. */
  listing(peer: string): Listing | undefined
  /** A pattern of the listing on which this node has published. */
  publishedOn(listing: Listing): string | undefined
  meet(peer: string, pattern: string): void
  /** The peer was added or removed. */
  changed(peer: string): void
  /** Publications may no longer have to wait. */
  released(): void
}

interface Subscriber {
  incarnation: number
  pattern: string
  /** `asked` until it answers, `met` afterwards, and `lost` until the next attempt. */
  state: 'asked' | 'met' | 'lost'
  /** Set while publications wait for the first answer. */
  hold: { timer: Timer; ended: PromiseWithResolvers<void> } | undefined
  attempts: number
  /** When to ask again, and when it was last known to be needed, in monotonic ms. */
  retryAt: number
  neededAt: number
}

/** How long publications wait for a subscriber. One that answers later gets them from the log. */
export const HOLD_MS = 2_000
const RETRY_MS = 1_000
const MAX_RETRY_MS = 30_000
/** Exceeds the time that a subscriber takes to answer when a view has no room. */
const ANSWER_TIMEOUT_MS = 15_000
/** A withdrawn subscriber stays pinned for this long, so that its last reports and its leave notice arrive. */
const LINGER_MS = 10_000

/** Asks each subscriber to pin this node too, and asks again after every loss of contact. */
export class PinnedSubscribers {
  readonly #c: PinnedSubscribersComponents
  readonly #subscribers = new Map<string, Subscriber>()

  constructor(components: PinnedSubscribersComponents) {
    this.#c = components
  }

  has(peer: string): boolean {
    return this.#subscribers.has(peer)
  }

  get isHolding(): boolean {
    return this.#subscribers.values().some(({ hold }) => hold !== undefined)
  }

  /** The number of subscribers whose first answer may still come. A stopping node waits for them. */
  get unanswered(): number {
    return this.#subscribers.values().reduce((sum, one) => sum + Number(one.state === 'asked' && one.attempts === 1), 0)
  }

  /** Pins a subscriber. Returns a promise while publications should wait for it. */
  add({ peer, incarnation }: Listing, pattern: string): Promise<void> | undefined {
    const { clock, membership, changed } = this.#c
    const known = this.#subscribers.get(peer)
    if (known?.incarnation === incarnation) return known.hold?.ended.promise
    if (known !== undefined) this.#release(known)
    const now = clock.monotonic()
    const added: Subscriber = {
      incarnation,
      pattern,
      state: 'lost',
      hold: undefined,
      attempts: 0,
      retryAt: now,
      neededAt: now
    }
    this.#subscribers.set(peer, added)
    changed(peer)
    const member = membership.member(peer)
    const isGone = member?.record.incarnation === incarnation && (member.state === 'dead' || member.state === 'left')
    if (isGone) return undefined
    added.hold = { timer: clock.after(HOLD_MS, () => this.#release(added)), ended: Promise.withResolvers() }
    this.#ask(peer, added)
    return added.hold?.ended.promise
  }

  #ask(peer: string, subscriber: Subscriber): void {
    const { host, clock, listing, meet } = this.#c
    subscriber.state = 'asked'
    subscriber.attempts++
    subscriber.retryAt = clock.monotonic() + ANSWER_TIMEOUT_MS
    host.learn(peer, listing(peer)!.addresses)
    meet(peer, subscriber.pattern)
  }

  #release(subscriber: Subscriber): void {
    const { hold } = subscriber
    if (hold === undefined) return
    subscriber.hold = undefined
    hold.timer.cancel()
    hold.ended.resolve()
    this.#c.released()
  }

  met(peer: string): void {
    const subscriber = this.#subscribers.get(peer)
    if (subscriber === undefined) return
    subscriber.state = 'met'
    subscriber.attempts = 1
    this.#release(subscriber)
  }

  /** The link to the peer has closed, or the peer has left the view. It may have unpinned this node. */
  lost(peer: string): void {
    const subscriber = this.#subscribers.get(peer)
    if (subscriber === undefined || subscriber.state === 'lost') return
    subscriber.state = 'lost'
    subscriber.retryAt = this.#c.clock.monotonic() + backoff(RETRY_MS, subscriber.attempts - 1, MAX_RETRY_MS)
    this.#release(subscriber)
  }

  /** Repeats failed requests, and unpins the subscribers that no longer list a topic of this node. */
  review(): void {
    const { clock, listing, publishedOn, changed } = this.#c
    const now = clock.monotonic()
    for (const [peer, subscriber] of this.#subscribers) {
      const listed = listing(peer)
      const pattern = listed?.patterns.includes(subscriber.pattern) ? subscriber.pattern : listed && publishedOn(listed)
      if (pattern !== undefined) {
        subscriber.pattern = pattern
        subscriber.neededAt = now
        if (subscriber.state !== 'met' && now >= subscriber.retryAt) this.#ask(peer, subscriber)
      } else if (now - subscriber.neededAt >= LINGER_MS) {
        this.#release(subscriber)
        this.#subscribers.delete(peer)
        changed(peer)
      }
    }
  }

  /** The peer has withdrawn its listing, so it may unpin this node. It is asked again if it lists a topic again. */
  withdrawn(peer: string): void {
    const subscriber = this.#subscribers.get(peer)
    if (subscriber === undefined) return
    this.lost(peer)
    subscriber.incarnation = -1
  }

  stop(): void {
    for (const subscriber of this.#subscribers.values()) this.#release(subscriber)
  }
}
