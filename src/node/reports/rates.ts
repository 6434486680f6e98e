/** Turns counters into rates per second. It remembers only the counters of the previous interval. */
export class Rates {
  #previous = counters()
  #current = counters()
  #at: number | undefined
  #seconds = 0

  /** Starts an interval. `now` is in monotonic ms. */
  advance(now: number): void {
    this.#seconds = (now - (this.#at ?? now)) / 1_000
    this.#at = now
    this.#previous = this.#current
    this.#current = counters()
  }

  /**
   * `owner` and `index` identify the counter. One that is new or has restarted counts from 0. All rates of the first
   * interval are 0.
   */
  of(owner: unknown, total: number, index: 0 | 1 = 0): number {
    if (total === 0) return 0
    const before = this.#previous[index].get(owner) ?? 0
    this.#current[index].set(owner, total)
    return this.#seconds > 0 ? rounded((total < before ? total : total - before) / this.#seconds) : 0
  }
}

function counters(): [Map<unknown, number>, Map<unknown, number>] {
  return [new Map(), new Map()]
}

/** Keeps reports short. */
export function rounded(value: number): number {
  return Math.round(value * 1_000) / 1_000
}
