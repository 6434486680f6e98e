/**
 * ms up to which each bucket reaches; the last one has no end. From a handler that only notes something down to twice the timeout of a request,
 * in steps of 1, 2.5 and 5, as Prometheus' own libraries have them.
 */
export const BUCKETS = [
  0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000
] as const

/** How long things took: a histogram. */
export class DurationHistogram {
  /** How many fell into each bucket, and into none of those before it. */
  readonly buckets: number[] = new Array(BUCKETS.length + 1).fill(0)
  count = 0
  /** ms, all together. */
  sum = 0

  note(ms: number): void {
    let bucket = 0
    while (bucket < BUCKETS.length && ms > BUCKETS[bucket]!) bucket++
    this.buckets[bucket]!++
    this.count++
    this.sum += ms
  }
}
