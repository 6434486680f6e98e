import { build } from 'hdr-histogram-js'

/** A latency histogram in µs, with three significant digits, up to one minute. */
export class Latency {
  readonly #histogram = build({
    lowestDiscernibleValue: 1,
    highestTrackableValue: 60_000_000,
    numberOfSignificantValueDigits: 3
  })

  readonly record = (us: number): void => {
    this.#histogram.recordValue(Math.max(1, Math.round(us)))
  }

  clear(): void {
    this.#histogram.reset()
  }

  /** Returns an empty object if there are no samples. */
  percentiles(): { p50?: number; p99?: number } {
    if (this.#histogram.totalCount === 0) return {}
    return { p50: this.#histogram.getValueAtPercentile(50), p99: this.#histogram.getValueAtPercentile(99) }
  }
}
