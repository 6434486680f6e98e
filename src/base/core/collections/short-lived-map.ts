/** A map for entries that come and go quickly, with keys of any type. */

const RENEW_AFTER = 2_048

/**
 * A long-lived V8 `Map` with high churn keeps its deleted values alive (see `IdTable`). This one is copied after as
 * many insertions as it has entries, and at least `RENEW_AFTER`. Do not insert during an iteration.
 */
export class ShortLivedMap<K, V> {
  #entries = new Map<K, V>()
  #inserted = 0

  get(key: K): V | undefined {
    return this.#entries.get(key)
  }

  set(key: K, value: V): void {
    if (++this.#inserted > Math.max(RENEW_AFTER, this.#entries.size)) {
      this.#entries = new Map(this.#entries)
      this.#inserted = 0
    }
    this.#entries.set(key, value)
  }

  delete(key: K): void {
    this.#entries.delete(key)
  }

  clear(): void {
    this.#entries = new Map()
  }

  values(): MapIterator<V> {
    return this.#entries.values()
  }
}
