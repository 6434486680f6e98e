/**
 * A set of integers stored as ranges. Numbers mostly arrive in order, so the last range is checked before a binary
 * search.
 *
 * Invariant: `bounds` holds inclusive first and last pairs in ascending order, and no two ranges touch.
 */
export class RangeSet {
  #bounds: number[]

  constructor(bounds: number[] = []) {
    this.#bounds = bounds
  }

  get bounds(): readonly number[] {
    return this.#bounds
  }

  /** The number of ranges. */
  get count(): number {
    return this.#bounds.length >> 1
  }

  has(number: number): boolean {
    const at = this.#find(number)
    return at >= 0 && number <= this.#bounds[at + 1]!
  }

  add(number: number): void {
    const bounds = this.#bounds
    const at = this.#find(number)
    if (at >= 0 && number <= bounds[at + 1]!) return
    const joinsBefore = at >= 0 && bounds[at + 1] === number - 1
    const joinsAfter = bounds[at + 2] === number + 1
    if (joinsBefore && joinsAfter) bounds.splice(at + 1, 2)
    else if (joinsBefore) bounds[at + 1] = number
    else if (joinsAfter) bounds[at + 2] = number
    else bounds.splice(at + 2, 0, number, number)
  }

  /** Adds every number from `first` to `last`. */
  cover(first: number, last: number): void {
    const bounds = this.#bounds
    let from = this.#find(first - 1)
    if (from < 0 || bounds[from + 1]! < first - 1) from += 2
    const to = this.#find(last + 1)
    if (to < from) bounds.splice(from, 0, first, last)
    else bounds.splice(from, to - from + 2, Math.min(first, bounds[from]!), Math.max(last, bounds[to + 1]!))
  }

  delete(number: number): void {
    const bounds = this.#bounds
    const at = this.#find(number)
    if (at < 0 || number > bounds[at + 1]!) return
    const first = bounds[at]!
    const last = bounds[at + 1]!
    if (first === last) bounds.splice(at, 2)
    else if (number === first) bounds[at]!++
    else if (number === last) bounds[at + 1]!--
    else bounds.splice(at + 1, 0, number - 1, number + 1)
  }

  /** Removes every number less than `number`. */
  dropBelow(number: number): void {
    const bounds = this.#bounds
    if (bounds.length === 0 || bounds[0]! >= number) return
    const at = this.#find(number - 1)
    if (bounds[at + 1]! < number) bounds.splice(0, at + 2)
    else {
      bounds[at] = number
      if (at > 0) bounds.splice(0, at)
    }
  }

  clear(): void {
    this.#bounds = []
  }

  /** The index in `bounds` of the last range that starts at or before the number, or -2. */
  #find(number: number): number {
    const bounds = this.#bounds
    let low = 0
    let high = bounds.length >> 1
    if (high > 0 && bounds[bounds.length - 2]! <= number) return bounds.length - 2
    while (low < high) {
      const middle = (low + high) >> 1
      if (bounds[2 * middle]! <= number) low = middle + 1
      else high = middle
    }
    return 2 * (low - 1)
  }
}
