/** Records when broadcasts were sent. Most receivers never confirm them, so they count as in flight for a fixed time. */

/** How long a broadcast counts as in flight, in ms. This exceeds its repair time of 50 ms doubled five times. */
export const BROADCAST_LIFETIME_MS = 3_000
/** Resolution of the log. */
const STEP_MS = 250

export class BroadcastLog {
  readonly #marks: { number: number; at: number }[] = []
  #expired = 0

  note(number: number, now: number): void {
    const mark = this.#marks.at(-1)
    if (mark === undefined || now - mark.at >= STEP_MS) this.#marks.push({ number, at: now })
    else mark.number = number
  }

  /** The sequence number up to which all broadcasts have expired. */
  expired(now: number): number {
    const marks = this.#marks
    while (marks.length > 0 && now - marks[0]!.at >= BROADCAST_LIFETIME_MS + STEP_MS)
      this.#expired = marks.shift()!.number
    return this.#expired
  }
}
