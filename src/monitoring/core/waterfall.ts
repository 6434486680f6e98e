/** Arranges the spans of one trace as a tree. */

import type { SpanReport } from '../../../protocols/monitoring/messages.ts'
import type { Trace, TraceSummary } from './views.ts'

type Row = Trace['spans'][number]

/** Depth-first, earliest first. Spans whose parent is missing become roots, and so does one span of a cycle. */
export function waterfall(spans: readonly SpanReport[]): Row[] {
  const ordered = spans.toSorted((a, b) => a.start - b.start)
  const ids = new Set(spans.map(({ spanId }) => spanId))
  const children = Map.groupBy(ordered, ({ parentId }) => (ids.has(parentId ?? '') ? parentId : undefined))
  const rows = new Map<string, Row>()
  /** The correction of each node's clock so far. It keeps the distances between the spans of one node. */
  const shifts = new Map<string, number>()
  const visit = (span: SpanReport, depth: number, shift: number): void => {
    if (rows.has(span.spanId)) return
    const row: Row = { ...span, start: span.start + shift, depth }
    if (span.failures !== undefined) row.failures = span.failures.map((one) => ({ ...one, at: one.at + shift }))
    rows.set(span.spanId, row)
    for (const child of children.get(span.spanId) ?? []) {
      const known = child.peer === span.peer ? shift : (shifts.get(child.peer) ?? 0)
      const skew = child.peer === span.peer ? 0 : skewOf({ ...child, start: child.start + known }, row)
      shifts.set(child.peer, known + skew)
      visit(child, depth + 1, known + skew)
    }
  }
  for (const span of [...(children.get(undefined) ?? []), ...ordered]) visit(span, 0, shifts.get(span.peer) ?? 0)
  return [...rows.values()]
}

/**
 * The smallest correction of a remote child's clock that is consistent with its parent. A message cannot arrive before
 * it was sent, and the handler of an answered request cannot end after the request.
 */
function skewOf(child: SpanReport, parent: SpanReport): number {
  if (parent.unsampled) return 0
  const earliest = parent.start - (child.start - (child.queued ?? 0))
  if (earliest > 0) return earliest
  const isAnswer = parent.operation === 'request' && parent.target === child.peer && child.error === undefined
  const latest = parent.start + parent.duration - (child.start + child.duration)
  return isAnswer && latest < 0 ? Math.max(earliest, latest) : 0
}

/** `rows` is a waterfall that is not empty. */
export function summaryOf(rows: readonly Row[]): TraceSummary {
  const { traceId, operation, destination, type } = rows[0]!
  const start = Math.min(...rows.map(({ start, queued = 0 }) => start - queued))
  return {
    traceId,
    operation,
    destination,
    type,
    start,
    duration: Math.max(...rows.map((row) => row.start - start + row.duration)),
    spanCount: rows.length,
    peers: [...new Set(rows.map(({ peer }) => peer))],
    error: rows.find(({ error }) => error !== undefined)?.error,
    running: rows.some(({ running }) => running === true)
  }
}
