/** Histogram of durations. */

/** Upper bounds in ms, from a trivial handler to twice the default request timeout. One more bucket is unbounded. */
export const BUCKETS = [
  0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000
] as const

export class DurationHistogram {
  /** Non-cumulative counts. */
  readonly buckets: number[] = new Array(BUCKETS.length + 1).fill(0)
  count = 0
  /** Total in ms. */
  sum = 0

  note(ms: number): void {
    let bucket = 0
    while (bucket < BUCKETS.length && ms > BUCKETS[bucket]!) bucket++
    this.buckets[bucket]!++
    this.count++
    this.sum += ms
  }
}
