/**
 * A two-generation expiring cache. Entries live for one to two periods, or less if the cache fills up. Writes discard a
 * whole generation at a time, so expiry needs no scan and no table is long-lived.
 */
export class GenerationalCache<V> {
  readonly #period: number
  readonly #maxWeight: number
  #young = new Map<string, V>()
  #old = new Map<string, V>()
  #weight = 0
  /** Monotonic ms when the young generation began. */
  #since = Number.NEGATIVE_INFINITY

  /** `period` is in ms. `maxWeight` is the maximum total weight of one generation. */
  constructor(period: number, maxWeight: number) {
    this.#period = period
    this.#maxWeight = maxWeight
  }

  get(key: string): V | undefined {
    return this.#young.get(key) ?? this.#old.get(key)
  }

  has(key: string): boolean {
    return this.#young.has(key) || this.#old.has(key)
  }

  /** Oldest first. */
  *entries(): Generator<[string, V]> {
    yield* this.#old
    yield* this.#young
  }

  set(key: string, value: V, weight: number, now: number): void {
    if (now - this.#since >= this.#period || this.#weight + weight > this.#maxWeight) this.#rotate(now)
    this.#young.set(key, value)
    this.#weight += weight
  }

  #rotate(now: number): void {
    // After two periods, the young generation has expired too.
    this.#old = now - this.#since >= 2 * this.#period ? new Map() : this.#young
    this.#young = new Map()
    this.#weight = 0
    this.#since = now
  }
}
