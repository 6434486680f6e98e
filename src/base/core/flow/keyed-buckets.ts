/** A bounded set of token buckets, one per key, holding this node's share of a rate limit. */

import { type RateDefinition, TokenBucket } from './token-bucket.ts'

/** Buckets examined for eviction when a new key arrives at the limit. */
const EVICTION_SCAN = 16
/** From this size on, a new key replaces an idle bucket if there is one, so keys that never recur do not accumulate. */
const SOFT_MAX_KEYS = 64

/**
 * `share` (0 to 1) scales both the refill rate and the capacity. A bucket can be evicted once it is as full as an
 * unused one, so eviction never creates tokens. If none can be evicted, a new key gets no tokens.
 *
 * Invariant: no bucket holds more than `full`. Reducing the share or the definition discards the excess.
 */
export class KeyedBuckets {
  #definition: RateDefinition
  readonly #maxKeys: number
  readonly #minFull: number
  /** Least recently used first. */
  readonly #buckets = new Map<string, TokenBucket>()
  /** The level of a key that has never been used. */
  readonly #untouched = new TokenBucket(0, 0)
  #share = 0
  #inflow = 0
  #now: number

  /** `keys` is the maximum number of buckets. A bucket can hold `minFull` tokens however small the share is. */
  constructor(definition: RateDefinition, keys: number, now: number, minFull = 0) {
    this.#minFull = minFull
    this.#definition = definition
    this.#maxKeys = keys
    this.#now = now
  }

  get size(): number {
    return this.#buckets.size
  }

  get share(): number {
    return this.#share
  }

  /** The maximum level at the current share. */
  get full(): number {
    const { capacity, burst } = this.#definition
    return Math.max(this.#minFull, this.#share * (capacity + burst))
  }

  /** `now` must not decrease. */
  advance(now: number): void {
    this.#inflow += (this.#share * this.#definition.refillRate * (now - this.#now)) / 1_000
    this.#now = now
  }

  /** Changes the share. `poured` is the fraction of the initial, never used capacity that comes with it. */
  reshare(share: number, poured = 0): void {
    // Refill under the old share first. An increase applies only from now on, and a decrease is clamped at the next
    // read.
    for (const bucket of this.#all()) bucket.level(this.#inflow, this.full)
    this.#share = share
    if (poured === 0) return
    for (const bucket of this.#all()) bucket.addTokens(poured * this.#definition.capacity, this.#inflow, this.full)
  }

  /** Changes the definition from now on. */
  redefine(definition: RateDefinition): void {
    this.reshare(this.#share)
    this.#definition = definition
  }

  *#all(): Iterable<TokenBucket> {
    yield this.#untouched
    yield* this.#buckets.values()
  }

  level(key: string): number {
    const bucket = this.#buckets.get(key) ?? this.#untouched
    return bucket.level(this.#inflow, this.full)
  }

  take(key: string, tokens: number): boolean {
    const bucket = this.#bucket(key)
    return bucket?.take(tokens, this.#inflow, this.full) === true
  }

  /** Takes tokens unconditionally. The level may become negative. */
  charge(key: string, tokens: number): void {
    this.#bucket(key)?.addTokens(-tokens, this.#inflow, this.full)
  }

  /** Whether the key has a bucket, or may have one now. */
  admits(key: string): boolean {
    return this.#buckets.has(key) || this.#buckets.size < this.#maxKeys || this.#evict()
  }

  /** The time in ms until `tokens` are available, or Infinity if the share is too small. */
  wait(key: string, tokens: number): number {
    const missing = tokens - this.level(key)
    if (missing <= 0) return 0
    if (tokens > this.full * (1 + 1e-9)) return Number.POSITIVE_INFINITY
    return (missing / (this.#share * this.#definition.refillRate)) * 1_000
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
    const fresh = new TokenBucket(this.#untouched.level(this.#inflow, this.full), this.#inflow)
    this.#buckets.set(key, fresh)
    return fresh
  }

  #evict(): boolean {
    const untouched = this.#untouched.level(this.#inflow, this.full)
    let left = EVICTION_SCAN
    for (const [key, bucket] of this.#buckets) {
      if (bucket.level(this.#inflow, this.full) >= untouched) return this.#buckets.delete(key)
      if (--left === 0) break
    }
    return false
  }
}
