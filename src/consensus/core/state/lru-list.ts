/** Intrusive LRU list for replicated state. */

/** A list node. `used` is the log index of its last use. */
export interface LruNode<T> {
  used: number
  older: T | undefined
  newer: T | undefined
}

/**
 * Using a member allocates nothing. The order depends only on the log, so a snapshot restores it by listing the oldest
 * first.
 */
export class LruList<T extends LruNode<T>> {
  #oldest: T | undefined
  #newest: T | undefined

  get oldest(): T | undefined {
    return this.#oldest
  }

  get newest(): T | undefined {
    return this.#newest
  }

  /** The member must not be in the list. */
  add(member: T, index: number): void {
    member.used = index
    member.older = this.#newest
    if (this.#newest === undefined) this.#oldest = member
    else this.#newest.newer = member
    this.#newest = member
  }

  use(member: T, index: number): void {
    if (this.#newest === member) member.used = index
    else {
      this.delete(member)
      this.add(member, index)
    }
  }

  /** The member must be in the list. */
  delete(member: T): void {
    const { older, newer } = member
    if (older === undefined) this.#oldest = newer
    else older.newer = newer
    if (newer === undefined) this.#newest = older
    else newer.older = older
    member.older = undefined
    member.newer = undefined
  }

  clear(): void {
    this.#oldest = undefined
    this.#newest = undefined
  }

  /** Oldest first. Do not modify the list while iterating. */
  *[Symbol.iterator](): Iterator<T> {
    for (let member = this.#oldest; member !== undefined; member = member.newer) yield member
  }
}
