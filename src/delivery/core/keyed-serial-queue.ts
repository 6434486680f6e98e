/** Sequential convoys: of all that has one key at most one is being handled, and what comes meanwhile follows in its order. */
export class KeyedSerialQueue<T> {
  readonly #busy = new Set<string>()
  readonly #behind = new Map<string, T[]>()
  #waiting = 0

  /** Items that wait behind others. */
  get waiting(): number {
    return this.#waiting
  }

  /** Whether it may be handled now; else `next` returns it once those before it are over. */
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

  /** One with this key is over: the next, which may be handled now. Where there is none, the key is free. */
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

  /** Lets go of all that waits, and returns it. */
  clear(): T[] {
    const all = [...this.#behind.values()].flat()
    this.#behind.clear()
    this.#waiting = 0
    return all
  }
}
