const CAPACITY = 200
/** A bucket is then 6 % wide, so the middle of its values is within 3 % of each. */
const BUCKETS_PER_DOUBLING = 12
const MIN_MS = 0.001

/** Ring buffer of the latest durations in ms. Its logarithmic histogram covers microseconds as well as hours. */
export class RecentDurations {
  readonly #values: number[] = []
  #next = 0

  note(ms: number): void {
    this.#values[this.#next] = ms
    this.#next = (this.#next + 1) % CAPACITY
  }

  get longest(): number {
    return Math.max(0, ...this.#values)
  }

  /** Each bucket is represented by the middle of its lowest and highest value, which is exact for a constant time. */
  histogram(): [duration: number, count: number][] {
    const sorted = this.#values.toSorted((a, b) => a - b)
    const buckets = Map.groupBy(sorted, (ms) => Math.ceil(Math.log2(Math.max(ms, MIN_MS)) * BUCKETS_PER_DOUBLING))
    return Array.from(buckets.values(), (values) => [
      Number(((values[0]! + values.at(-1)!) / 2).toPrecision(4)),
      values.length
    ])
  }
}
