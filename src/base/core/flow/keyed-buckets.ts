/** A bounded set of token buckets, one per key. */

import { type RateDefinition, TokenBucket } from './token-bucket.ts'

/** Buckets examined for eviction when a new key arrives at the limit. */
const EVICTION_SCAN = 16
/** From this size on, a new key replaces an idle bucket if there is one, so keys that never recur do not accumulate. */
const SOFT_MAX_KEYS = 64

/**
 * A bucket can be evicted once it is as full as an unused one, so eviction never creates tokens. If none can be
 * evicted, a new key gets no tokens.
 */
export class KeyedBuckets {
  readonly #refillRate: number
  readonly #full: number
  readonly #maxKeys: number
  /** Least recently used first. */
  readonly #buckets = new Map<string, TokenBucket>()
  /** The level of a key that has never been used. */
  readonly #untouched: TokenBucket
  #inflow = 0
  #now: number

  /** `keys` is the maximum number of buckets. */
  constructor({ capacity, refillRate, burst }: RateDefinition, keys: number, now: number) {
    this.#refillRate = refillRate
    this.#full = capacity + burst
    this.#untouched = new TokenBucket(capacity, 0)
    this.#maxKeys = keys
    this.#now = now
  }

  get size(): number {
    return this.#buckets.size
  }

  /** `now` must not decrease. */
  advance(now: number): void {
    this.#inflow += (this.#refillRate * (now - this.#now)) / 1_000
    this.#now = now
  }

  level(key: string): number {
    const bucket = this.#buckets.get(key) ?? this.#untouched
    return bucket.level(this.#inflow, this.#full)
  }

  take(key: string, tokens: number): boolean {
    const bucket = this.#bucket(key)
    return bucket?.take(tokens, this.#inflow, this.#full) === true
  }

  /** Takes tokens unconditionally. The level may become negative. */
  charge(key: string, tokens: number): void {
    this.#bucket(key)?.addTokens(-tokens, this.#inflow, this.#full)
  }

  #bucket(key: string): TokenBucket | undefined {
    const known = this.#buckets.get(key)
    if (known !== undefined) {
      this.#buckets.delete(key)
      this.#buckets.set(key, known)
      return known
    }
    if (this.#buckets.size >= Math.min(SOFT_MAX_KEYS, this.#maxKeys)) this.#evict()
    if (this.#buckets.size >= this.#maxKeys) return undefined
    const fresh = new TokenBucket(this.#untouched.level(this.#inflow, this.#full), this.#inflow)
    this.#buckets.set(key, fresh)
    return fresh
  }

  #evict(): void {
    const untouched = this.#untouched.level(this.#inflow, this.#full)
    let left = EVICTION_SCAN
    for (const [key, bucket] of this.#buckets) {
      const isIdle = bucket.level(this.#inflow, this.#full) >= untouched
      if (isIdle) this.#buckets.delete(key)
      if (isIdle || --left === 0) return
    }
  }
}
