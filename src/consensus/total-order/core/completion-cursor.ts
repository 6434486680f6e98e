/** Completion cursor in a group's log. All entries up to `position` are settled, in any order. */
export class CompletionCursor {
  /** Only the unsettled entries, so that one slow entry does not make the later ones pile up. */
  readonly #open: number[] = []
  #next: number

  /** Starts with all entries before `next` settled. */
  constructor(next: number) {
    this.#next = next
  }

  get position(): number {
    return (this.#open[0] ?? this.#next) - 1
  }

  get scanned(): number {
    return this.#next - 1
  }

  get open(): readonly number[] {
    return this.#open
  }

  /** Records a delivery. Indexes must not decrease. */
  delivered(index: number): void {
    this.#open.push(index)
  }

  /** Records that all entries before `next` were delivered. */
  passed(next: number): void {
    this.#next = Math.max(this.#next, next)
  }

  settled(index: number): void {
    const open = this.#open
    // An entry that a filter rejects is settled as soon as it is delivered.
    const at = open.at(-1) === index ? open.length - 1 : open.indexOf(index)
    if (at < 0) return
    if (at === 0) open.shift()
    else open.splice(at, 1)
    this.passed(index + 1)
  }
}
