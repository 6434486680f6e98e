/** Retention policy and time index of a publication log. */

export interface RetentionBounds {
  messages: number
  bytes: number
  /** Maximum age in ms. */
  age: number
}

/** The log is trimmed in steps of 1/64 of its limits, so a full log holds 63 to 65 steps. */
const STEPS = 64

/** The start of a step. */
interface Mark {
  sequence: number
  time: number
  /** The time of the step's last record. */
  until: number
  /** The total size of all earlier records. */
  before: number
}

/**
 * Sparse index that finds the oldest record to keep and the position of a timestamp.
 *
 * Invariant: marks are sorted by sequence number, and the first is the start of the log.
 */
export class Retention {
  readonly #bounds: RetentionBounds
  #marks: Mark[] = []
  #last = 0
  #bytes = 0

  constructor(bounds: RetentionBounds) {
    this.#bounds = bounds
  }

  /** Records an append. Returns true if it starts a new step, in which case `oldest` may have changed. */
  add(sequence: number, time: number, bytes: number): boolean {
    const mark = this.#marks.at(-1)
    const { messages, bytes: max } = this.#bounds
    const full =
      mark === undefined ||
      (sequence - mark.sequence) * STEPS >= messages ||
      (this.#bytes - mark.before) * STEPS >= max ||
      (time - mark.time) * STEPS >= this.#bounds.age
    if (full) this.#marks.push({ sequence, time, until: time, before: this.#bytes })
    else mark.until = time
    this.#last = sequence
    this.#bytes += bytes
    return full
  }

  /**
   * The first sequence number to keep, which is past the end if all have expired. Undefined if nothing was appended.
   */
  oldest(now: number): number | undefined {
    const { messages, bytes, age } = this.#bounds
    while (this.#marks.length > 1) {
      const { sequence, until, before } = this.#marks[0]!
      if (this.#last - sequence < messages && this.#bytes - before <= bytes && until >= now - age) break
      this.#marks.shift()
    }
    const [first] = this.#marks
    return first !== undefined && first.until < now - age ? this.#last + 1 : first?.sequence
  }

  /** Returns a sequence number below all records published at or after `time`. */
  before(time: number): number {
    const later = this.#marks.findIndex((mark) => mark.time >= time)
    const mark = this.#marks[later < 0 ? this.#marks.length - 1 : Math.max(0, later - 1)]
    return (mark?.sequence ?? this.#last + 1) - 1
  }

  /** Removes the records above `last`, after a failed write. */
  truncate(last: number): void {
    this.#marks = this.#marks.filter(({ sequence }) => sequence <= last)
    this.#last = Math.min(this.#last, last)
  }
}
