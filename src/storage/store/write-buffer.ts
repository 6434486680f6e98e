interface Keyed {
  readonly key: string
}

/** The changes of one group commit. They are indexed when they are first read, because most groups are never read. */
class GroupChanges<T extends Keyed> {
  readonly #all: T[] = []
  #indexed = 0
  #byKey: Map<string, T> | undefined

  add(change: T): void {
    this.#all.push(change)
  }

  get byKey(): Map<string, T> {
    const byKey = (this.#byKey ??= new Map())
    while (this.#indexed < this.#all.length) {
      const change = this.#all[this.#indexed++]!
      byKey.set(change.key, change)
    }
    return byKey
  }
}

/**
 * Buffers the newest value of each key that is not on disk yet. At most two group commits exist at a time, and the
 * later one's value wins.
 *
 * Each group has its own map, because one long-lived V8 map with high churn would keep every message alive (see
 * `IdTable`).
 */
export class WriteBuffer<T extends Keyed> {
  /** The values of the group being written, once a later group has begun. */
  #former: GroupChanges<T> | undefined
  #current: GroupChanges<T> | undefined

  get(key: string): T | undefined {
    return this.#current?.byKey.get(key) ?? this.#former?.byKey.get(key)
  }

  has(key: string): boolean {
    return this.get(key) !== undefined
  }

  add(change: T): void {
    this.#current ??= new GroupChanges()
    this.#current.add(change)
  }

  /** A key that is in both groups is yielded twice. */
  *keys(): Generator<string> {
    yield* this.#former?.byKey.keys() ?? []
    yield* this.#current?.byKey.keys() ?? []
  }

  /** Starts a new group. All but the previous group must have been written. */
  begin(): void {
    this.#former = this.#current
    this.#current = undefined
  }

  /** Drops the oldest group after its commit. `all` means that no later group has begun. */
  written(all: boolean): void {
    if (all) this.clear()
    else this.#former = undefined
  }

  clear(): void {
    this.#former = this.#current = undefined
  }
}
