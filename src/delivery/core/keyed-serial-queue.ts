/** Serializes work per key: at most one item of a key is active, and the others wait in FIFO order. */
export class KeyedSerialQueue<T> {
  readonly #busy = new Set<string>()
  readonly #behind = new Map<string, T[]>()
  #waiting = 0

  get waiting(): number {
    return this.#waiting
  }

  isBusy(key: string): boolean {
    return this.#busy.has(key)
  }

  /** Returns true if the item may start now. Otherwise `next` returns it later. */
  enter(key: string, item: T): boolean {
    if (this.#busy.has(key)) {
      const behind = this.#behind.get(key)
      if (behind === undefined) this.#behind.set(key, [item])
      else behind.push(item)
      this.#waiting++
      return false
    }
    this.#busy.add(key)
    return true
  }

  /** Call when a key's active item ends. Returns its successor, or releases the key. */
  next(key: string): T | undefined {
    const behind = this.#behind.get(key)
    if (behind === undefined) {
      this.#busy.delete(key)
      return undefined
    }
    const next = behind.shift()!
    this.#waiting--
    if (behind.length === 0) this.#behind.delete(key)
    return next
  }

  /** Removes and returns the waiting items that match. */
  extract(matches: (item: T) => boolean): T[] {
    const taken: T[] = []
    for (const [key, behind] of this.#behind) {
      const kept: T[] = []
      for (const item of behind) (matches(item) ? taken : kept).push(item)
      if (kept.length === 0) this.#behind.delete(key)
      else this.#behind.set(key, kept)
    }
    this.#waiting -= taken.length
    return taken
  }
}
