const CAPACITY = 200
/** With four buckets per doubling, an upper bound is at most 19 % above the values in its bucket. */
const BUCKETS_PER_DOUBLING = 4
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

  /** All nodes use the same bounds, so histograms can be added. */
  histogram(): [upperBound: number, count: number][] {
    const counts = new Map<number, number>()
    for (const ms of this.#values) {
      const bucket = Math.ceil(Math.log2(Math.max(ms, MIN_MS)) * BUCKETS_PER_DOUBLING)
      counts.set(bucket, (counts.get(bucket) ?? 0) + 1)
    }
    return [...counts]
      .sort(([a], [b]) => a - b)
      .map(([bucket, count]) => [Number((2 ** (bucket / BUCKETS_PER_DOUBLING)).toPrecision(4)), count])
  }
}
