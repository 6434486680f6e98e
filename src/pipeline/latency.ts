import { createRequire } from 'node:module'
import type * as Hdr from 'hdr-histogram-js'
import type { StageLatency } from '../../protocols/pipeline/messages.ts'

/** Latency per stage: HDR histograms in µs with two significant digits, about 10 KB each. */
export class Latencies {
  readonly #histograms = new Map<string, Hdr.Histogram>()

  record(stage: string, ms: number): void {
    let histogram = this.#histograms.get(stage)
    if (histogram === undefined) {
      histogram = createHistogram()
      this.#histograms.set(stage, histogram)
    }
    histogram.recordValue(Math.max(1, Math.round(ms * 1_000)))
  }

  /** Drops the histograms of all other stages. */
  keep(stages: readonly string[]): void {
    for (const stage of this.#histograms.keys()) if (!stages.includes(stage)) this.#histograms.delete(stage)
  }

  /** In ms. */
  of(stage: string): StageLatency {
    const histogram = this.#histograms.get(stage)
    if (histogram === undefined || histogram.totalCount === 0) return { count: 0, p50: 0, p90: 0, p99: 0, max: 0 }
    const { totalCount: count, maxValue } = histogram
    // A percentile is its bucket's upper bound, which can exceed the recorded maximum.
    const at = (percentile: number) => Math.min(histogram.getValueAtPercentile(percentile), maxValue) / 1_000
    return { count, p50: at(50), p90: at(90), p99: at(99), max: maxValue / 1_000 }
  }
}

/** Loads the library on first use, so that nodes without pipelines start faster. */
function createHistogram(): Hdr.Histogram {
  const require = createRequire(import.meta.url)
  const { build }: typeof Hdr = require('hdr-histogram-js')
  return build({ bitBucketSize: 32, autoResize: true, numberOfSignificantValueDigits: 2 })
}
