/**
 * Acknowledgement cursor in a publisher's log. Every entry up to `position` was acknowledged or did not match.
 *
 * Invariant: from `#head` on, `#open` holds the delivered entries in order, starting with the lowest unsettled one.
 */
export class LogCursor {
  #open: { sequence: number; time: number | undefined; settled: boolean }[] = []
  #head = 0
  #scanned: number

  constructor(position: number) {
    this.#scanned = position
  }

  get position(): number {
    const lowest = this.#open[this.#head]
    return lowest === undefined ? this.#scanned : lowest.sequence - 1
  }

  /** Records a delivery. Sequence numbers must increase. */
  delivered(sequence: number, time?: number): void {
    this.#open.push({ sequence, time, settled: false })
    this.#scanned = sequence
  }

  /** Records that no further entry up to `to` matches. */
  passed(to: number): void {
    this.#scanned = Math.max(this.#scanned, to)
  }

  /** `time` tells the message from an earlier one with the same number, before its log was restored. */
  settled(sequence: number, time?: number): void {
    // The search almost always ends at the first entry.
    let at = this.#head
    while (at < this.#open.length && this.#open[at]!.sequence !== sequence) at++
    if (at === this.#open.length) return
    if (time !== undefined && time !== (this.#open[at]!.time ?? time)) return
    this.#open[at]!.settled = true
    while (this.#open[this.#head]?.settled) this.#head++
    if (this.#head * 2 < this.#open.length) return
    this.#open = this.#open.slice(this.#head)
    this.#head = 0
  }
}
