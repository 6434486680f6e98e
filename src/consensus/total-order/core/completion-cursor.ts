/** Completion cursor in a group's log. All entries up to `position` are settled, in any order. */
export class CompletionCursor {
  readonly #open: { readonly index: number; done: boolean }[] = []
  #next: number

  /** Starts with all entries before `next` settled. */
  constructor(next: number) {
    this.#next = next
  }

  get position(): number {
    return (this.#open[0]?.index ?? this.#next) - 1
  }

  /** Records a delivery. Indexes must not decrease. */
  delivered(index: number): void {
    this.#open.push({ index, done: false })
  }

  /** Records that all entries before `next` were delivered. */
  passed(next: number): void {
    this.#next = Math.max(this.#next, next)
  }

  settled(index: number): void {
    const one = this.#open.find((open) => open.index === index && !open.done)
    if (one !== undefined) one.done = true
    while (this.#open[0]?.done === true) this.#next = Math.max(this.#next, this.#open.shift()!.index + 1)
  }
}
