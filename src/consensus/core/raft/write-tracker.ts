/** Tracks which part of the Raft log has reached the disk. */

interface Batch {
  readonly number: number
  /** The last index of the write that has not been truncated since. */
  last: number
  readonly term: number
}

/** Writes are numbered because index and term are ambiguous: an entry can be written, replaced and written again. */
export class WriteTracker {
  /** The last index on disk. */
  stable: number
  /** The term on disk, which is stored with its vote. */
  term: number
  /** The last index submitted to storage. */
  #submitted: number
  #last = 0
  readonly #inFlight: Batch[] = []

  constructor(last: number, term: number) {
    this.stable = this.#submitted = last
    this.term = term
  }

  /** The first index not yet submitted. */
  get next(): number {
    return this.#submitted + 1
  }

  submit(last: number, term: number): number {
    this.#submitted = last
    this.#inFlight.push({ number: ++this.#last, last, term })
    return this.#last
  }

  /** Records that this write and all earlier ones are on disk. */
  persisted(number: number): void {
    while (this.#inFlight.length > 0 && this.#inFlight[0]!.number <= number) {
      const batch = this.#inFlight.shift()!
      this.stable = Math.max(this.stable, batch.last)
      this.term = batch.term
    }
  }

  /** Invalidates the stored entries from `index` on. */
  truncateFrom(index: number): void {
    this.stable = Math.min(this.stable, index - 1)
    this.#submitted = Math.min(this.#submitted, index - 1)
    for (const batch of this.#inFlight) batch.last = Math.min(batch.last, index - 1)
  }

  /** Restarts after a snapshot. It covers only committed entries, so it counts as stable immediately. */
  restart(index: number): void {
    this.truncateFrom(index + 1)
    this.stable = this.#submitted = index
  }
}
