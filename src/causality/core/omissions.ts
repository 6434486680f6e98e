/** Twice the default size of a receiver's buffer. A receiver that is further behind skips its oldest gaps by itself. */
const MAX_RANGES = 16_384
/** Limits the fills in one answer. */
const MAX_ANSWERED = 1_024

/**
 * The ranges of sequence numbers in which we published over links, but sent nothing to one host. That host waits for
 * them if it has a subscription that we do not serve, because our rules deny it or we have not heard of it yet.
 */
export class Omissions {
  /** Flattened pairs (previous, last], in ascending order. `previous` is our preceding message to the host. */
  readonly #ranges: number[] = []

  /** Adds a range, or extends the latest one. */
  add(previous: number, last: number): void {
    const ranges = this.#ranges
    if (ranges.at(-2) === previous) ranges[ranges.length - 1] = last
    else if (ranges.push(previous, last) > 2 * MAX_RANGES) ranges.splice(0, MAX_RANGES / 2)
  }

  /** Drops the ranges that the host has passed. */
  prune(passed: number): void {
    if (this.#ranges.length > 0) this.#ranges.splice(0, this.#indexAfter(passed))
  }

  /**
   * If all of (`passed`, `number`] was omitted, returns its range and the following ones. A host that needed a round
   * trip for each range would fall behind a steady publisher.
   */
  startingWith(passed: number, number: number): number[] | undefined {
    const ranges = this.#ranges
    const start = this.#indexAfter(passed)
    if (start === ranges.length || passed < ranges[start]! || number > ranges[start + 1]!) return undefined
    return [passed, ...ranges.slice(start + 1, start + 2 * MAX_ANSWERED)]
  }

  #indexAfter(passed: number): number {
    let index = 0
    while (index < this.#ranges.length && this.#ranges[index + 1]! <= passed) index += 2
    return index
  }
}
