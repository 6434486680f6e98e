/** Collections with a maximum size, for state whose keys come from peers or callers. */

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
