import { fingerprint } from '../fingerprint.ts'

const INITIAL_CAPACITY = 64

/**
 * Adaptive FIFO cache. Its capacity grows only when an evicted key is needed again, so it follows the working set. Keys
 * that never recur, such as the names of short-lived agents and peers, do not accumulate.
 */
export class WorkingSetCache<Value> {
  readonly #entries = new Map<string, Value>()
  readonly #maxCapacity: number
  /** Fingerprints of evicted keys. */
  #evicted: Set<number> | undefined
  #capacity: number

  constructor(maxCapacity: number) {
    this.#maxCapacity = maxCapacity
    this.#capacity = Math.min(INITIAL_CAPACITY, maxCapacity)
  }

  get(key: string): Value | undefined {
    return this.#entries.get(key)
  }

  set(key: string, value: Value): void {
    if (this.#entries.size >= this.#capacity && !this.#entries.has(key)) {
      if (this.#capacity < this.#maxCapacity && this.#evicted?.delete(fingerprint(key))) this.#capacity++
      else this.#evictOldest()
    }
    this.#entries.set(key, value)
  }

  delete(key: string): void {
    this.#entries.delete(key)
  }

  #evictOldest(): void {
    const oldest = this.#entries.keys().next().value!
    this.#entries.delete(oldest)
    if (this.#capacity === this.#maxCapacity) return
    if (this.#evicted === undefined || this.#evicted.size >= this.#maxCapacity) this.#evicted = new Set()
    this.#evicted.add(fingerprint(oldest))
  }
}
