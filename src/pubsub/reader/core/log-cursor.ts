/**
 * Acknowledgement cursor in a publisher's log. Every entry up to `position` was acknowledged or did not match.
 *
 * Invariant: from `#head` on, `#open` holds the unsettled entries in order, and no others.
 */
export class LogCursor {
  #open: { sequence: number; run: number | undefined }[] = []
  #head = 0
  #scanned: number

  constructor(position: number) {
    this.#scanned = position
  }

  get position(): number {
    const lowest = this.#open[this.#head]
    return lowest === undefined ? this.#scanned : lowest.sequence - 1
  }

  get scanned(): number {
    return this.#scanned
  }

  /** The number of unsettled entries. */
  get length(): number {
    return this.#open.length - this.#head
  }

  get open(): number[] {
    return this.#open.slice(this.#head).map(({ sequence }) => sequence)
  }

  /** Records a delivery. Sequence numbers must increase. */
  delivered(sequence: number, run?: number): void {
    this.#open.push({ sequence, run })
    this.#scanned = sequence
  }

  /** Forgets the entries above `to`. Earlier unsettled ones still hold the position back. */
  truncate(to: number): void {
    this.#open = this.#open.slice(this.#head).filter(({ sequence }) => sequence <= to)
    this.#head = 0
    this.#scanned = to
  }

  /** Records that no further entry up to `to` matches. */
  passed(to: number): void {
    this.#scanned = Math.max(this.#scanned, to)
  }

  /** `run` tells the message from an earlier one with the same number, before its log was restored. */
  settled(sequence: number, run?: number): void {
    // It is almost always the first entry, or the last one if a filter has rejected it.
    let at = this.#open.at(-1)?.sequence === sequence ? Math.max(this.#head, this.#open.length - 1) : this.#head
    while (at < this.#open.length && this.#open[at]!.sequence !== sequence) at++
    if (at === this.#open.length) return
    if (run !== undefined && run !== (this.#open[at]!.run ?? run)) return
    if (at === this.#head) this.#head++
    else this.#open.splice(at, 1)
    if (this.#head * 2 < this.#open.length) return
    this.#open = this.#open.slice(this.#head)
    this.#head = 0
  }
}
