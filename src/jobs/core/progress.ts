/** The stored parts of one job's progress. */

export class Progress {
  /** The number of parts that were dropped. They are the oldest. */
  dropped = 0
  /** The attempt of the latest part, and the number of that attempt's next part. */
  attempt = 0
  next = 0
  bytes = 0
  /** The page, item and charged size of each part. */
  readonly parts: number[] = []

  /** Whether these are the parts of a finished turn. It gets no further part, so `next` records that. */
  get isOutcome(): boolean {
    return this.next === 0
  }

  push(page: number, item: number, bytes: number): void {
    this.parts.push(page, item, bytes)
    this.bytes += bytes
  }

  /** Drops the oldest parts until at most `most` bytes are left. Its time grows with the parts that stay. */
  trim(most: number, release: (page: number) => void): void {
    const { parts } = this
    let cut = 0
    for (; cut < parts.length && this.bytes > most; cut += 3) {
      release(parts[cut]!)
      this.bytes -= parts[cut + 2]!
    }
    parts.splice(0, cut)
    this.dropped += cut / 3
  }

  /** Changes the charged size of each part. */
  recharge(change: (item: number) => number): void {
    const { parts } = this
    for (let at = 0; at < parts.length; at += 3) {
      const growth = change(parts[at + 1]!)
      parts[at + 2]! += growth
      this.bytes += growth
    }
  }
}
