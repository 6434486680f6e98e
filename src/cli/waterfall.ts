/** Draws a trace in a terminal. */

import { plural } from '../base/plural.ts'
import type { Trace, TraceSummary } from '../monitoring/types.ts'
import { table } from './output.ts'

type Row = Trace['spans'][number]

const WIDTH = 30
const MAX_INDENT = 12

/** One row for each span. In the timeline, `░` is time in a queue and `█` is the operation. */
export function drawTrace(trace: Trace): string {
  const { traceId, spans, spanCount, peers, unreachable } = trace
  const rows = spans.map((span) => [
    `${'  '.repeat(Math.min(span.depth, MAX_INDENT))}${span.operation} ${span.destination}`,
    span.node,
    barOf(span, trace),
    span.unsampled ? '' : formatDuration(span.duration),
    notesOf(span)
  ])
  return [
    `trace ${traceId}: ${plural(spanCount, 'span')} on ${plural(peers.length, 'node')}, ${traceDuration(trace)}`,
    table(['SPAN', 'NODE', 'TIMELINE', 'TIME', 'NOTES'], rows),
    ...(unreachable.length === 0 ? [] : [`Spans may be missing. ${unansweredBy(unreachable.length)}`])
  ].join('\n')
}

function unansweredBy(nodes: number): string {
  return `${plural(nodes, 'node')} did not answer or denied the admin permission.`
}

function barOf({ start, duration, queued = 0 }: Row, trace: Trace): string {
  const column = (time: number): number => Math.round(((time - trace.start) / (trace.duration || 1)) * WIDTH)
  const from = Math.max(0, Math.min(WIDTH - 1, column(start)))
  const entered = Math.max(0, Math.min(from, column(start - queued)))
  const length = Math.max(1, Math.min(WIDTH, column(start + duration)) - from)
  return `|${`${' '.repeat(entered)}${'░'.repeat(from - entered)}${'█'.repeat(length)}`.padEnd(WIDTH)}|`
}

function notesOf(row: Row): string {
  const { operation, error, running, unsampled, queued, attempts = 1, failures = [], status, outcome } = row
  const codes = [...new Set(failures.map(({ code }) => code))].join(', ')
  const tries = operation === 'process' ? `attempt ${attempts}` : `${attempts} attempts${codes && ` (${codes})`}`
  return [
    error !== undefined && `failed: ${error}`,
    running && 'running',
    (status === 'stored' || status === 'scheduled') && `${status}, job ${outcome}`,
    (status === 'postponed' || status === 'cancelled') && status,
    queued !== undefined && `queued ${formatDuration(queued)}`,
    attempts > 1 && tries,
    unsampled && 'not sampled'
  ]
    .filter(Boolean)
    .join(', ')
}

export function describeOutcome({ outcome, error, retries }: TraceSummary): string {
  const text = error ?? (outcome === 'succeeded' ? 'ok' : outcome)
  return retries === 0 || outcome === 'failed' ? text : `${text} after ${plural(retries, 'failed attempt')}`
}

export function traceDuration({ duration, unsampled }: TraceSummary): string {
  return unsampled ? 'not timed' : formatDuration(duration)
}

function formatDuration(ms: number): string {
  if (ms < 1_000) return `${ms.toFixed(ms < 10 ? 2 : ms < 100 ? 1 : 0)} ms`
  return ms < 120_000 ? `${(ms / 1_000).toFixed(1)} s` : `${(ms / 60_000).toFixed(1)} min`
}
