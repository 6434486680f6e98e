/** Types and constructors for counters, gauges and histograms. */

import { BUCKETS, type DurationHistogram } from './core/duration-histogram.ts'

export type Labels = Readonly<Record<string, string>>

/** One value of a metric. */
export interface Sample {
  readonly labels: Labels
  readonly value: number
  /** Set for histogram samples: `…_bucket`, `…_sum` or `…_count`. */
  readonly metricName?: string
}

/** A metric in Prometheus' data model. Units are seconds and bytes. */
export interface Metric {
  readonly name: string
  readonly type: 'counter' | 'gauge' | 'histogram'
  readonly help: string
  readonly values: readonly Sample[]
}

type ByLabel = Iterable<readonly [label: string, value: number]>

export function counter(name: string, help: string, value: number | readonly Sample[]): Metric {
  return { name, type: 'counter', help, values: samples(value) }
}

export function gauge(name: string, help: string, value: number | readonly Sample[]): Metric {
  return { name, type: 'gauge', help, values: samples(value) }
}

export function by(label: string, values: ByLabel): Sample[] {
  return Array.from(values, ([name, value]) => ({ labels: { [label]: name }, value }))
}

export function histogram(
  name: string,
  help: string,
  series: readonly (readonly [Labels, DurationHistogram])[]
): Metric {
  return { name, type: 'histogram', help, values: series.flatMap(([labels, each]) => bucketsOf(name, labels, each)) }
}

function bucketsOf(name: string, labels: Labels, { buckets, count, sum }: DurationHistogram): Sample[] {
  let below = 0
  const cumulated = buckets.map((inside, at) => {
    below += inside
    const le = at < BUCKETS.length ? String(BUCKETS[at]! / 1_000) : '+Inf'
    return { metricName: `${name}_bucket`, labels: { ...labels, le }, value: below }
  })
  return [
    ...cumulated,
    { metricName: `${name}_sum`, labels, value: sum / 1_000 },
    { metricName: `${name}_count`, labels, value: count }
  ]
}

function samples(value: number | readonly Sample[]): readonly Sample[] {
  return typeof value === 'number' ? [{ labels: {}, value }] : value
}
