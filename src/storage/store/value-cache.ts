/** An LRU cache of small committed values. Handlers often read their state for every message. */

import { unpooled } from '../../base/unpooled.ts'

/** Larger values are not cached. */
export const CACHED_VALUE_BYTES = 4_096
/** Total size of the cached values, excluding keys. */
const MAX_BYTES = 8_388_608
/**
 * A full cache is trimmed to this size. Finding the oldest key of a `Map` skips every entry deleted since its last
 * rehash, so evicting one value for each new one would cost time in proportion to the size of the cache.
 */
const TRIMMED_BYTES = MAX_BYTES - MAX_BYTES / 32

export class ValueCache {
  /** Least recently used first. */
  readonly #values = new Map<string, Uint8Array>()
  #bytes = 0

  get(key: string): Uint8Array | undefined {
    const value = this.#values.get(key)
    if (value === undefined) return undefined
    this.#values.delete(key)
    this.#values.set(key, value)
    return value
  }

  add(key: string, value: Uint8Array): void {
    this.#remove(key)
    if (value.length > CACHED_VALUE_BYTES) return
    this.#values.set(key, unpooled(value))
    this.#bytes += value.length
    if (this.#bytes <= MAX_BYTES) return
    for (const oldest of this.#values.keys()) {
      if (this.#bytes <= TRIMMED_BYTES) break
      this.#remove(oldest)
    }
  }

  /** Updates a key only if it is already cached. */
  update(key: string, value: Uint8Array | undefined): void {
    if (this.#values.size === 0 || !this.#values.has(key)) return
    if (value === undefined) this.#remove(key)
    else this.add(key, value)
  }

  #remove(key: string): void {
    this.#bytes -= this.#values.get(key)?.length ?? 0
    this.#values.delete(key)
  }
}
