/** Collections with a maximum size, for state whose keys come from peers or callers. */

/** The capacity of a table that needs an entry for every member: the largest view, and room for those that have left. */
export const MAX_TRACKED_PEERS = 8_192

/** A `Map` that evicts its oldest entry when it is over capacity. Use `set` for FIFO order and `touch` for LRU. */
export class BoundedMap<K, V> extends Map<K, V> {
  readonly #capacity: number

  constructor(capacity: number) {
    super()
    this.#capacity = capacity
  }

  /** An existing key keeps its position. */
  override set(key: K, value: V): this {
    super.set(key, value)
    if (this.size > this.#capacity) this.delete(this.keys().next().value!)
    return this
  }

  /** Sets the entry and makes it the newest. */
  touch(key: K, value: V): void {
    this.delete(key)
    this.set(key, value)
  }
}

/** A `Map` that evicts the oldest entry of the owner with the most entries. `set` makes an entry the newest. */
export class FairMap<K, V> extends Map<K, V> {
  readonly #capacity: number
  readonly #ownerOf: (value: V, key: K) => string
  readonly #keys = new Map<string, Set<K>>()

  constructor(capacity: number, ownerOf: (value: V, key: K) => string) {
    super()
    this.#capacity = capacity
    this.#ownerOf = ownerOf
  }

  override set(key: K, value: V): this {
    this.delete(key)
    if (this.size >= this.#capacity) this.delete(this.nextEvicted())
    const owner = this.#ownerOf(value, key)
    this.#keys.set(owner, (this.#keys.get(owner) ?? new Set<K>()).add(key))
    return super.set(key, value)
  }

  override delete(key: K): boolean {
    if (!this.has(key)) return false
    const owner = this.#ownerOf(this.get(key)!, key)
    const keys = this.#keys.get(owner)!
    keys.delete(key)
    if (keys.size === 0) this.#keys.delete(owner)
    return super.delete(key)
  }

  /** The map must not be empty. It takes time in the number of owners. */
  nextEvicted(): K {
    const [oldest] = this.#keys.values().reduce((a, b) => (b.size > a.size ? b : a))
    return oldest!
  }
}

/** A `Set` that evicts its oldest value when it is over capacity. */
export class BoundedSet<T> extends Set<T> {
  readonly #capacity: number

  constructor(capacity: number) {
    super()
    this.#capacity = capacity
  }

  override add(value: T): this {
    super.add(value)
    if (this.size > this.#capacity) this.delete(this.values().next().value!)
    return this
  }
}
