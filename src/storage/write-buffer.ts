/**
 * Buffers the newest value of each key that is not on disk yet. At most two group commits exist at a time, and the
 * later one's value wins.
 *
 * Each group has its own map, because one long-lived V8 map with high churn would keep every message alive (see
 * `IdTable`).
 */
export class WriteBuffer<T> {
  /** The values of the group being written, once a later group has begun. */
  #former = new Map<string, T>()
  #current = new Map<string, T>()

  get(key: string): T | undefined {
    return this.#current.get(key) ?? this.#former.get(key)
  }

  has(key: string): boolean {
    return this.#current.has(key) || this.#former.has(key)
  }

  set(key: string, next: T): void {
    this.#current.set(key, next)
  }

  /** A key that is in both groups is yielded twice. */
  *keys(): Generator<string> {
    yield* this.#former.keys()
    yield* this.#current.keys()
  }

  /** Starts a new group. All but the previous group must have been written. */
  begin(): void {
    this.#former = this.#current
    this.#current = new Map()
  }

  /** Drops the oldest group after its commit. `all` means that no later group has begun. */
  written(all: boolean): void {
    if (all) this.clear()
    else this.#former = new Map()
  }

  clear(): void {
    this.#former = new Map()
    this.#current = new Map()
  }
}
