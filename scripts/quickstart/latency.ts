import { build } from 'hdr-histogram-js'
import type { Percentiles } from './outcome.ts'

/** A latency histogram. It takes ms and stores µs with three significant digits. */
export class Latency {
  readonly #histogram = build({ highestTrackableValue: 600_000_000, numberOfSignificantValueDigits: 3 })

  add(ms: number): void {
    this.#histogram.recordValue(Math.max(1, Math.round(ms * 1000)))
  }

  percentiles(): Percentiles {
    const max = this.#histogram.maxValue
    // A percentile is its bucket's upper bound, which can exceed the recorded maximum.
    const at = (percentile: number) => Math.min(max, this.#histogram.getValueAtPercentile(percentile)) / 1000
    return { count: this.#histogram.totalCount, p50: at(50), p99: at(99), max: max / 1000 }
  }
}
