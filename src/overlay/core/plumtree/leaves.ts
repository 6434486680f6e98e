/** Tracks which nodes are leaves. A leaf is behind a slow link. It forwards nothing, and takes only the channels that it has joined. */

import { GenerationalCache } from '../../../base/core/collections/generational-cache.ts'

/** A node stays a leaf for this long after its latest offer. After a neighbour has needed it, it is no leaf for as long. */
const LEAF_MS = 60_000
/** The interval between two offers of one channel, and between two reminders to one neighbour. */
const REPEAT_MS = 1_000
const MAX_OFFERS = 4_096

export class Leaves {
  /** When this node stops being a leaf, in monotonic ms. Undefined while it is none. */
  until: number | undefined
  /** The channels of each neighbour that is a leaf. */
  readonly neighbours = new Map<string, ReadonlySet<string>>()
  /** The payloads that this node has offered as a leaf, each with the neighbour that it came from. */
  readonly #offers = new GenerationalCache<string>(LEAF_MS, MAX_OFFERS)
  #neededAt = Number.NEGATIVE_INFINITY
  /** The channels and peers that `isDue` has admitted since `#periodAt`. */
  readonly #admitted = new Set<string>()
  #periodAt = Number.NEGATIVE_INFINITY

  declines(peer: string, channel: string): boolean {
    return this.neighbours.get(peer)?.has(channel) === false
  }

  /** Makes this node a leaf, and returns true if it has changed. */
  enter(now: number): boolean {
    if (this.until !== undefined || now - this.#neededAt < LEAF_MS) return false
    this.renew(now)
    return true
  }

  renew(now: number): void {
    this.until = now + LEAF_MS
  }

  hasOffered(id: string): boolean {
    return this.#offers.has(id)
  }

  offered(id: string, source: string, now: number): void {
    this.#offers.set(id, source, 1, now)
  }

  /** Records a neighbour's request. Returns the payload's source if this node has offered it. */
  needed(id: string, now: number): string | undefined {
    const peer = this.#offers.get(id)
    if (peer !== undefined) this.#neededAt = now
    return peer
  }

  /** True once per `REPEAT_MS` for each channel or peer. */
  isDue(key: string, now: number): boolean {
    if (now - this.#periodAt >= REPEAT_MS) {
      this.#periodAt = now
      this.#admitted.clear()
    }
    return this.#admitted.size < this.#admitted.add(key).size
  }
}
