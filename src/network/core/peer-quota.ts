/** Per-peer token buckets, which stop one peer from exhausting a shared resource. */

import { KeyedBuckets } from '../../base/core/flow/keyed-buckets.ts'

export interface Rate {
  /** Bucket capacity. */
  readonly burst: number
  /** Refill rate. */
  readonly perSecond: number
}

/** At this limit the longest-idle peer is evicted. If none is idle, new peers get no tokens. */
const MAX_PEERS = 65_536

export class PeerQuota {
  readonly #buckets: KeyedBuckets

  /** Times are monotonic ms. */
  constructor({ burst, perSecond }: Rate, now: number) {
    this.#buckets = new KeyedBuckets({ capacity: burst, refillRate: perSecond, burst: 0 }, MAX_PEERS, now)
  }

  /** Returns false and takes nothing if the peer has too few tokens. */
  take(peer: string, amount: number, now: number): boolean {
    this.#buckets.advance(now)
    return this.#buckets.take(peer, amount)
  }

  /** Takes tokens even if that puts the peer in debt. */
  charge(peer: string, amount: number, now: number): void {
    this.#buckets.advance(now)
    this.#buckets.charge(peer, amount)
  }

  /** Negative if the peer is in debt. */
  left(peer: string, now: number): number {
    this.#buckets.advance(now)
    return this.#buckets.level(peer)
  }
}
