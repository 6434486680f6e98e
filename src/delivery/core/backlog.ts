/** The sender's queue of items that are waiting for a worker. */

/** An item that waits at its sender for a worker. */
export interface BacklogEntry {
  /** Increases in send order. */
  readonly ticket: number
  /** The item was cancelled or has expired. */
  readonly gone: boolean
}

/** Queue ordered by ticket. An item that a worker returns takes its original position. */
export class Backlog<T extends BacklogEntry> {
  readonly #entries: T[] = []

  /** Includes entries that are gone until `take` has passed them. */
  get length(): number {
    return this.#entries.length
  }

  /** The entries that are not gone. It takes linear time. */
  count(): number {
    return this.#entries.reduce((count, { gone }) => count + Number(!gone), 0)
  }

  /** The entries that are not gone, oldest first. */
  values(): Iterable<T> {
    return this.#entries.values().filter(({ gone }) => !gone)
  }

  add(entry: T): void {
    let [low, high] = [0, this.#entries.length]
    while (low < high) {
      const middle = (low + high) >> 1
      if (this.#entries[middle]!.ticket < entry.ticket) low = middle + 1
      else high = middle
    }
    this.#entries.splice(low, 0, entry)
  }

  /** The oldest entry. Those before it that are gone are removed. */
  first(): T | undefined {
    const entries = this.#entries
    if (entries[0]?.gone) {
      const live = entries.findIndex(({ gone }) => !gone)
      entries.splice(0, live < 0 ? entries.length : live)
    }
    return entries[0]
  }

  /** The oldest entry that matches. */
  find(matches: (entry: T) => boolean): T | undefined {
    return this.#entries.find((entry) => !entry.gone && matches(entry))
  }

  /** Removes and returns the oldest entries that match, at most `limit`. */
  take(limit: number, matches: (entry: T) => boolean): T[] {
    const entries = this.#entries
    const taken: T[] = []
    let [read, kept] = [0, 0]
    for (; read < entries.length && taken.length < limit; read++) {
      const entry = entries[read]!
      if (entry.gone) continue
      if (matches(entry)) taken.push(entry)
      else entries[kept++] = entry
    }
    entries.splice(kept, read - kept)
    return taken
  }
}
