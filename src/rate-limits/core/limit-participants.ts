import { affinity, hashText, memberHash } from '../../base/core/hash.ts'

interface Sharer {
  /** Of the node, which decides who owns the limit. */
  hash: number
  /** Of the node in this life. */
  mark: number
  among: number | undefined
}

/**
 * The nodes that share a limit: those that announce it and live, and those that were lost and may only be cut off. A lost
 * one counts until it is forgotten, since behind a partition it may go on with its part.
 */
export class LimitParticipants {
  readonly #self: string
  readonly #key: number
  readonly #forgetAfter: number
  readonly #linger: number
  readonly #live = new Map<string, Sharer>()
  /** Monotonic ms until which each that was lost counts. */
  readonly #lost = new Map<string, number>()
  #owner: string

  /** `linger`: ms that who left counts on: as long as its last pledge may hold. */
  constructor(self: string, life: number, id: string, forgetAfter: number, linger: number) {
    this.#self = self
    this.#key = hashText(id)
    this.#forgetAfter = forgetAfter
    this.#linger = linger
    this.#live.set(self, sharer(self, life))
    this.#owner = self
  }

  /** All that count, this node included. */
  get count(): number {
    return this.#live.size + this.#lost.size
  }

  /** Who of those that live owns the limit, as far as known here: by rendezvous hashing, see `../../base/core/hash.ts`. */
  get owner(): string {
    return this.#owner
  }

  /** The others that live. */
  *others(): Iterable<string> {
    for (const peer of this.#live.keys()) if (peer !== this.#self) yield peer
  }

  has(peer: string): boolean {
    return this.#live.has(peer)
  }

  /** Of those that live, each in its present life: one number for the same set, wherever it is computed. */
  get fingerprint(): number {
    let all = 0
    for (const { mark } of this.#live.values()) all ^= mark
    return all >>> 0
  }

  /**
   * Whether somebody may have drawn on this node's part: whoever pledged before it has counted others than this node does now. Where
   * the sets are the same, this node was among them, and each drew on no more than its own part.
   */
  get used(): boolean {
    const { fingerprint } = this
    for (const { among } of this.#live.values()) if (among !== undefined && among !== fingerprint) return true
    return this.#lost.size > 0
  }

  /** `among`: the fingerprint of those that it counted when it first pledged its part. */
  up(peer: string, life: number, among: number | undefined): void {
    if (peer === this.#self) return
    this.#lost.delete(peer)
    this.#live.set(peer, sharer(peer, life, among))
    this.#elect()
  }

  /** `left`: on its own word, so nothing of it goes on. */
  down(peer: string, left: boolean, now: number): void {
    if (!this.#live.delete(peer)) return
    this.#lost.set(peer, now + (left ? this.#linger : this.#forgetAfter))
    this.#elect()
  }

  forget(now: number): void {
    for (const [peer, until] of this.#lost) if (until <= now) this.#lost.delete(peer)
  }

  #elect(): void {
    let most = -1
    for (const [peer, { hash }] of this.#live) {
      const constraints = affinity(this.#key, hash)
      if (constraints > most || (constraints === most && peer < this.#owner)) {
        most = constraints
        this.#owner = peer
      }
    }
  }
}

function sharer(peer: string, life: number, among?: number): Sharer {
  return { hash: hashText(peer), mark: memberHash(peer, String(life)), among }
}
