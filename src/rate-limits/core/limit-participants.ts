/** Tracks the participants of a distributed rate limit and chooses its owner. */

import { affinity, hashText, memberHash } from '../../base/core/hash.ts'

interface Sharer {
  /** Hash of the peer ID, used to choose the owner. */
  hash: number
  /** Hash of the peer ID and incarnation. */
  mark: number
  among: number | undefined
}

/** A failed participant still counts for a while, because it may be using its share behind a partition. */
export class LimitParticipants {
  readonly #self: string
  readonly #key: number
  readonly #forgetAfter: number
  readonly #linger: number
  readonly #live = new Map<string, Sharer>()
  /** When each departed participant stops counting, in monotonic ms. */
  readonly #lost = new Map<string, number>()
  #owner: string

  /** `linger` is how long a node counts after a graceful leave, in ms. It must cover its last pledge. */
  constructor(self: string, life: number, id: string, forgetAfter: number, linger: number) {
    this.#self = self
    this.#key = hashText(id)
    this.#forgetAfter = forgetAfter
    this.#linger = linger
    this.#live.set(self, sharer(self, life))
    this.#owner = self
  }

  /** Includes this node and recently departed ones. */
  get count(): number {
    return this.#live.size + this.#lost.size
  }

  /** The live participant chosen by rendezvous hashing. */
  get owner(): string {
    return this.#owner
  }

  /** The other live participants. */
  *others(): Iterable<string> {
    for (const peer of this.#live.keys()) if (peer !== this.#self) yield peer
  }

  has(peer: string): boolean {
    return this.#live.has(peer)
  }

  /** An order-independent hash of the live participants and their incarnations. */
  get fingerprint(): number {
    let all = 0
    for (const { mark } of this.#live.values()) all ^= mark
    return all >>> 0
  }

  /**
   * Whether other nodes may have used this node's share. That is possible if any pledged under a different set of
   * participants.
   */
  get used(): boolean {
    const { fingerprint } = this
    for (const { among } of this.#live.values()) if (among !== undefined && among !== fingerprint) return true
    return this.#lost.size > 0
  }

  /** `among` is the peer's fingerprint at its first pledge. */
  up(peer: string, life: number, among: number | undefined): void {
    if (peer === this.#self) return
    this.#lost.delete(peer)
    this.#live.set(peer, sharer(peer, life, among))
    this.#elect()
  }

  /** `left` is true for a graceful leave. */
  down(peer: string, left: boolean, now: number): void {
    if (!this.#live.delete(peer)) return
    this.#lost.set(peer, now + (left ? this.#linger : this.#forgetAfter))
    this.#elect()
  }

  forget(now: number): void {
    for (const [peer, until] of this.#lost) if (until <= now) this.#lost.delete(peer)
  }

  #elect(): void {
    let best = -1
    for (const [peer, { hash }] of this.#live) {
      const constraints = affinity(this.#key, hash)
      if (constraints > best || (constraints === best && peer < this.#owner)) {
        best = constraints
        this.#owner = peer
      }
    }
  }
}

function sharer(peer: string, life: number, among?: number): Sharer {
  return { hash: hashText(peer), mark: memberHash(peer, String(life)), among }
}
