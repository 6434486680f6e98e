/** Chooses the time range and the rows of a waterfall. */

import type { Trace } from '../../../monitoring/types.ts'

export type Span = Trace['spans'][number]

const ROUND_FACTORS = [1, 1.5, 2, 2.5, 3, 4, 5, 6, 8, 10]
const MAX_SIMILAR = 5

/** Covers the spans and their queue times, and ends where its four intervals are round figures. */
export function timelineOf(spans: readonly Span[]): { start: number; length: number } {
  const start = Math.min(...spans.map((span) => span.start - (span.queued ?? 0)))
  const interval = Math.max(0.01, ...spans.map((span) => (span.start + span.duration - start) / 4))
  const unit = 10 ** Math.floor(Math.log10(interval))
  return { start, length: 4 * unit * ROUND_FACTORS.find((factor) => factor * unit >= interval)! }
}

/**
 * Shortens each fan-out, such as the deliveries of a publication, to its first spans and the one that ends last. A span
 * that has children, failed, still runs or is selected always stays.
 */
export function foldSpans(spans: readonly Span[], selected: string | undefined): Span[] {
  const parents = new Set(spans.map(({ parentId }) => parentId))
  const foldable = spans.filter(({ spanId, error, running }) => !(parents.has(spanId) || error || running))
  const fanOuts = Map.groupBy(
    foldable,
    ({ parentId, operation, destination }) => `${parentId} ${operation} ${destination}`
  )
  const byEnd = (a: Span, b: Span) => a.start + a.duration - b.start - b.duration
  const hidden = new Set(
    [...fanOuts.values()].flatMap((similar) => similar.slice(MAX_SIMILAR).sort(byEnd).slice(0, -1))
  )
  return spans.filter((span) => !hidden.has(span) || span.spanId === selected)
}
