/** An insertion-ordered map for entries with high turnover. */

/** The minimum number of deletions between rebuilds. */
const MIN_DELETIONS = 1_024

/**
 * A long-lived `Map` can retain deleted values (see `IdTable`), so this one is rebuilt after as many deletions as it
 * has entries.
 */
export class NamedTable<T> {
  #entries = new Map<string, T>()
  #deletions = 0

  get size(): number {
    return this.#entries.size
  }

  /** The oldest entry. */
  get first(): T | undefined {
    for (const entry of this.#entries.values()) return entry
    return undefined
  }

  get(name: string): T | undefined {
    return this.#entries.get(name)
  }

  set(name: string, entry: T): void {
    this.#entries.set(name, entry)
  }

  delete(name: string): void {
    if (!this.#entries.delete(name)) return
    if (++this.#deletions <= Math.max(MIN_DELETIONS, this.#entries.size)) return
    this.#entries = new Map(this.#entries)
    this.#deletions = 0
  }

  values(): IterableIterator<T> {
    return this.#entries.values()
  }

  clear(): void {
    this.#entries = new Map()
    this.#deletions = 0
  }
}
