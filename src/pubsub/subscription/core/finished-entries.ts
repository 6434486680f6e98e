/** Remembers the log entries that a subscription has finished beyond its position, so that a successor skips them. */

/** Every entry up to `to` is finished, except those in `open`, which is in ascending order. */
export interface Finished {
  readonly to: number
  readonly open: readonly number[]
}

/** The entries up to `scanned` are settled, except those in `open`. */
export interface ScanCursor {
  readonly position: number
  readonly scanned: number
  readonly open: readonly number[]
}

/**
 * A position cannot pass an unfinished entry, although any number of later ones may be finished. Listing the
 * unfinished ones takes no more room than the subscription's queue. Replace the instance when the log is replaced.
 */
export class FinishedEntries {
  readonly #inheritedTo: number
  readonly #inheritedOpen: ReadonlySet<number>
  #lastSettled = 0

  /** `inherited` is what the previous holder of the position has stored. */
  constructor(inherited?: Finished) {
    this.#inheritedTo = inherited?.to ?? 0
    this.#inheritedOpen = new Set(inherited?.open)
  }

  /** No entry above this one was finished by a previous holder. */
  get inheritedTo(): number {
    return this.#inheritedTo
  }

  /** The entries up to `inheritedTo` that the previous holder has left unfinished. */
  get open(): number[] {
    return [...this.#inheritedOpen]
  }

  /** Whether a previous holder has finished the entry. */
  has(sequence: number): boolean {
    return sequence <= this.#inheritedTo && !this.#inheritedOpen.has(sequence)
  }

  settled(sequence: number): void {
    this.#lastSettled = Math.max(this.#lastSettled, sequence)
  }

  /** What to store with the cursor's position. Undefined if the entries were finished in order. */
  beyond(cursor: ScanCursor): Finished | undefined {
    const { position, scanned } = cursor
    const to = Math.max(this.#inheritedTo, Math.min(this.#lastSettled, scanned))
    if (to <= position) return undefined
    const unread = this.#inheritedOpen.values().filter((sequence) => sequence > scanned)
    const open = new Set([...cursor.open.filter((sequence) => sequence <= to), ...unread])
    return { to, open: [...open].sort((a, b) => a - b) }
  }
}
