/** Gives at-least-once subscriptions the broadcasts of a publisher that cannot open a stream to this node. */

import { BoundedMap, MAX_TRACKED_PEERS } from '../../base/core/collections/bounded-map.ts'
import { channelOfPattern } from '../../base/core/topic.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { SteadyClock } from '../common/steady-clock.ts'
import type { TopicAuthorizer } from '../common/topic-authorizer.ts'
import type { LocalSubscriptions } from '../subscription/local-subscriptions.ts'
import type { ReliableSubscription } from '../subscription/reliable-subscription.ts'

export interface BroadcastFallbackComponents {
  readonly clock: Clock
  readonly steady: SteadyClock
  readonly local: LocalSubscriptions<ReliableSubscription>
  readonly admission: Pick<TopicAuthorizer, 'mayDeliver'>
  /** Whether the publisher has a stream to this node, or will resume one. */
  hasStream(publisher: string): boolean
}

/** A publisher's latest packet. */
export interface LastBroadcast {
  /** By the publisher's wall clock. */
  time: number
  /** In this node's steady time. */
  receivedAt: number
}

interface Broadcaster extends LastBroadcast {
  /** The publications that wait for a stream to make them unnecessary. Undefined once they were delivered. */
  held: { topic: string; bytes: Uint8Array }[] | undefined
  readonly timer: Timer
}

/** How long a publisher has to admit this node to its view and open a stream. */
const WAIT_MS = 3_000
const MAX_HELD_BYTES = 16 * 2 ** 20

/**
 * The fallback serves a publisher whose view has no room for this node, or that cannot be dialled. A stream fetches the
 * same publications from the log, so the first broadcasts are held back until it is clear that none is coming.
 */
export class BroadcastFallback {
  readonly #c: BroadcastFallbackComponents
  readonly #publishers = new BoundedMap<string, Broadcaster>(MAX_TRACKED_PEERS)
  #heldBytes = 0

  constructor(components: BroadcastFallbackComponents) {
    this.#c = components
  }

  /** `bytes` is valid only during the call. Returns the number of subscriptions reached. */
  offer(publisher: string, topic: string, bytes: Uint8Array, time: number): number {
    const { clock, local, hasStream } = this.#c
    if (local.matching(topic).length === 0 || hasStream(publisher)) return 0
    let known = this.#publishers.get(publisher)
    if (known === undefined) {
      const added: Broadcaster = {
        held: [],
        time,
        receivedAt: 0,
        timer: clock.after(WAIT_MS, () => this.#release(publisher, added))
      }
      this.#publishers.set(publisher, (known = added))
    }
    known.time = time
    known.receivedAt = this.#c.steady.now()
    if (this.#heldBytes + bytes.length > MAX_HELD_BYTES) this.#release(publisher, known)
    if (known.held === undefined) return this.#deliver(publisher, topic, bytes)
    known.held.push({ topic, bytes: new Uint8Array(bytes) })
    this.#heldBytes += bytes.length
    return 0
  }

  #release(publisher: string, broadcaster: Broadcaster): void {
    if (this.#c.hasStream(publisher)) this.end(publisher)
    for (const { topic, bytes } of this.#takeHeld(broadcaster)) this.#deliver(publisher, topic, bytes)
  }

  #takeHeld(broadcaster: Broadcaster): NonNullable<Broadcaster['held']> {
    const { held = [], timer } = broadcaster
    timer.cancel()
    broadcaster.held = undefined
    for (const { bytes } of held) this.#heldBytes -= bytes.length
    return held
  }

  #deliver(publisher: string, topic: string, bytes: Uint8Array): number {
    const { admission, local } = this.#c
    return admission.mayDeliver(publisher, topic, bytes) ? local.deliver(publisher, topic, bytes, true) : 0
  }

  /** A stream takes over. Returns the packet up to which broadcasts were delivered, if any were. */
  end(publisher: string): LastBroadcast | undefined {
    const known = this.#publishers.get(publisher)
    if (known === undefined) return undefined
    this.#publishers.delete(publisher)
    const deliveredUntil = known.held === undefined ? known : undefined
    this.#takeHeld(known)
    return deliveredUntil
  }

  /** Reports lost packets to the subscriptions that depend on the publisher's broadcasts on that channel. */
  lost(publisher: string, channel: number): void {
    const known = this.#publishers.get(publisher)
    if (known === undefined || this.#c.hasStream(publisher)) return
    this.#release(publisher, known)
    for (const subscription of this.#c.local.all()) {
      const isOnChannel = (channelOfPattern(subscription.pattern) ?? channel) === channel
      if (isOnChannel && subscription.hasReceivedFrom(publisher)) subscription.gap(publisher, 'broadcast-lost')
    }
  }

  stop(): void {
    for (const publisher of [...this.#publishers.keys()]) this.end(publisher)
  }
}
