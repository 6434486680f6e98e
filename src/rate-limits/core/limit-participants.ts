/** Tracks the participants of a distributed rate limit, and derives its owner, its quota and the size of each share. */

import { MAX_RESERVED, PROMISE } from '../../../protocols/rate-limits/constants.ts'
import type { Quota } from '../../../protocols/rate-limits/messages.ts'
import { affinity, hashText, memberHash } from '../../base/core/hash.ts'
import type { LeaseBucketOptions, Participation } from './lease-types.ts'
import { lowerQuota, sizeOf } from './quotas.ts'

interface Sharer extends Participation {
  quota: Quota
  /** Hash of the peer ID, used to choose the owner. */
  hash: number
  /** Hash of the peer ID and incarnation. */
  mark: number
  /** The sequence number of its arrival. A node that returns while it still counts keeps the number. */
  arrival: number
}

interface LostSharer extends Sharer {
  /** The sequence number of its departure. */
  departure: number
  /** The share that it may still be using behind a partition. It is 0 after a graceful leave. */
  share: number
  /** When it stops counting, in monotonic ms. */
  until: number
}

/**
 * A failed participant and its quota still count for a while, because it may be using its share behind a partition.
 *
 * Invariant: `count` is at least the size of every group of counted nodes that this node saw alive at the same time.
 * The shares of such a group therefore sum to at most 1, however it is partitioned. A node that replaces a failed one
 * does not raise `count`, so repeated crashes do not shrink a survivor's share.
 */
export class LimitParticipants {
  readonly #options: LeaseBucketOptions
  readonly #key: number
  readonly #live = new Map<string, Sharer>()
  readonly #lost = new Map<string, LostSharer>()
  #sequence = 0
  #count = 1
  #reserved = 0
  #parts = 1
  #quota: Quota
  #owner: string

  constructor(options: LeaseBucketOptions) {
    const { self, life, id, definition } = options
    this.#options = options
    this.#key = hashText(id)
    this.#quota = definition
    this.#owner = self
    this.up(self, { life })
  }

  /** The most participants that were alive at the same time. Includes this node and recently departed ones. */
  get count(): number {
    return this.#count
  }

  /** The fraction of the limit that this node keeps unused for the failed participants that it knew. */
  get reserved(): number {
    return this.#reserved
  }

  /**
   * An owner counts each pledge as at most `1 / parts`. It exceeds `count` if nodes have joined since a failure, so
   * that the live nodes leave the largest reservation among them unused.
   */
  get parts(): number {
    return this.#parts
  }

  /** The lowest quota that a counted participant declares. */
  get quota(): Quota {
    return this.#quota
  }

  /** The live participant chosen by rendezvous hashing. */
  get owner(): string {
    return this.#owner
  }

  /** The largest request that the owner can grant, if the owner is another node. */
  get reach(): number {
    const { reach } = this.#live.get(this.#owner)!
    return Math.min(sizeOf(this.#quota), reach ?? Number.POSITIVE_INFINITY)
  }

  /** The other live participants. */
  *others(): Iterable<string> {
    for (const peer of this.#live.keys()) if (peer !== this.#options.self) yield peer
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

  /** Adds or updates a participant. Returns true if it has just joined or made its first pledge. */
  up(peer: string, participation: Participation): boolean {
    const { life, among, quota = this.#options.definition } = participation
    const known = this.#live.get(peer)
    const arrival = (known ?? this.#lost.get(peer))?.arrival ?? this.#sequence++
    const mark = memberHash(peer, String(life))
    this.#lost.delete(peer)
    this.#live.set(peer, { ...participation, quota, hash: hashText(peer), mark, arrival })
    this.#derive()
    return known?.mark !== mark || known.among !== among
  }

  /** `left` is true for a graceful leave, after which the node counts only until its last pledge has expired. */
  down(peer: string, left: boolean, now: number): void {
    const sharer = this.#live.get(peer)
    if (sharer === undefined) return
    this.#live.delete(peer)
    const until = now + (left ? PROMISE : this.#options.forgetAfter)
    this.#lost.set(peer, { ...sharer, departure: this.#sequence++, share: left ? 0 : 1 / this.#count, until })
    this.#derive()
  }

  /** Returns true if a departed participant stopped counting. */
  forget(now: number): boolean {
    const before = this.#lost.size
    for (const [peer, { until }] of this.#lost) if (until <= now) this.#lost.delete(peer)
    if (this.#lost.size === before) return false
    this.#derive()
    return true
  }

  #derive(): void {
    const live = [...this.#live.values()]
    const lost = [...this.#lost.values()]
    const peak = peakOf(live, lost)
    this.#count = peak.count
    this.#reserved = Math.min(MAX_RESERVED, peak.share)
    const reserved = live.reduce((most, sharer) => Math.max(most, sharer.reserved ?? 0), this.#reserved)
    this.#parts = Math.max(this.#count, live.length / (1 - reserved))
    this.#quota = [...live, ...lost].map(({ quota }) => quota).reduce(lowerQuota)
    this.#elect()
  }

  #elect(): void {
    let best = -1
    for (const [peer, { hash }] of this.#live) {
      const score = affinity(this.#key, hash)
      if (score > best || (score === best && peer < this.#owner)) {
        best = score
        this.#owner = peer
      }
    }
  }
}

/** Replays arrivals and departures to find the most nodes, and the largest share of lost ones, present at once. */
function peakOf(live: readonly Sharer[], lost: readonly LostSharer[]): { count: number; share: number } {
  const steps = [
    ...live.map(({ arrival }) => ({ at: arrival, count: 1, share: 0 })),
    ...lost.map(({ arrival, share }) => ({ at: arrival, count: 1, share })),
    ...lost.map(({ departure, share }) => ({ at: departure, count: -1, share: -share }))
  ].sort((a, b) => a.at - b.at)
  const peak = { count: 0, share: 0 }
  let count = 0
  let share = 0
  for (const step of steps) {
    count += step.count
    share += step.share
    peak.count = Math.max(peak.count, count)
    peak.share = Math.max(peak.share, share)
  }
  return peak
}
