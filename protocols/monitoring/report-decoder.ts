/** Validates what an observer receives. Unknown fields are removed, and long text is cut. */

import * as f from '../envelope/control/fields.ts'
import { malformed, parseFrame } from './codec.ts'
import {
  ControlType,
  MAX_ENTRIES,
  MAX_FAILURES,
  MAX_INTERVAL_MS,
  MAX_REASON_CHARS,
  MAX_TEXT_CHARS,
  MIN_INTERVAL_MS,
  ReportType
} from './constants.ts'
import type { Answer, DeadLetterReport, JobReport, Report, SpanReport } from './messages.ts'
import { JOB_STATES, TRACE_ID as traceId } from './messages.ts'

/** The latest time that a `Date` can hold. It also keeps sums of reported numbers finite. */
const MAX_NUMBER = 8.64e15

const cut = (length: number) => f.normalize(f.string, (value) => value.slice(0, length).toWellFormed())
const list = <T>(entry: f.Field<T>, max = MAX_ENTRIES) => f.array(entry, max)

const text = cut(MAX_TEXT_CHARS)
const maybeText = f.optional(text)
const amount = f.number(0, MAX_NUMBER)
const maybeAmount = f.optional(amount)
const flag = f.optional(f.flag)
const spanId = f.matching(/^[0-9a-f]{16}$/)

function amounts<const Key extends string>(...keys: Key[]): Record<Key, typeof amount> {
  return Object.fromEntries(keys.map((key) => [key, amount])) as Record<Key, typeof amount>
}

const health = f.map({
  peer: text,
  name: text,
  region: maybeText,
  zone: maybeText,
  version: text,
  status: f.oneOf(['starting', 'ready', 'overloaded', 'draining']),
  interval: f.number(MIN_INTERVAL_MS, MAX_INTERVAL_MS),
  ...amounts('uptime', 'busy', 'loopLag', 'memory', 'members', 'agents', 'outbox', 'scheduled', 'deadLetters'),
  rates: f.map(amounts('sent', 'handled', 'failed', 'bytesSent', 'bytesReceived'))
})

const stage = f.map({
  name: text,
  agent: text,
  ...amounts('in', 'out', 'failed', 'retried', 'skipped', 'deadLettered', 'queued', 'running'),
  latency: f.map(amounts('count', 'p50', 'p90', 'p99', 'max'))
})

const metrics = f.map({
  peer: text,
  agents: list(
    f.map({
      name: text,
      ...amounts('instances', 'running', 'queued', 'oldest', 'overdue', 'rate', 'failureRate', 'handled', 'failed'),
      durations: list(f.tuple(amount, amount) as f.Field<[number, number]>)
    })
  ),
  waiting: list(f.map({ agent: text, count: amount })),
  links: list(f.map({ peer: text, transport: text, rtt: maybeAmount, ...amounts('sent', 'received', 'queued') })),
  subscriptions: list(f.map({ agent: text, pattern: text, ...amounts('lag', 'rate', 'dropped') })),
  queues: list(f.map({ name: text, backlog: amount })),
  pipelines: list(
    f.map({ id: text, ...amounts('entered', 'completed', 'inFlight', 'highWatermark'), stages: list(stage) })
  ),
  groups: list(
    f.map({
      name: text,
      role: f.oneOf(['leader', 'follower', 'candidate', 'learner', 'client']),
      leader: maybeText,
      ...amounts('term', 'commit', 'applied'),
      voters: list(text),
      learners: list(text),
      progress: list(f.map({ peer: text, match: amount })),
      error: maybeText
    })
  ),
  circuits: list(f.map({ agent: text, peer: text, state: f.oneOf(['open', 'half-open']) })),
  omitted: f.map(amounts('agents', 'waiting', 'links', 'subscriptions', 'queues', 'pipelines', 'groups', 'circuits'))
})

const span = f.map({
  traceId,
  spanId,
  parentId: f.optional(spanId),
  peer: text,
  node: text,
  operation: text,
  destination: text,
  type: maybeText,
  messageId: maybeText,
  ...amounts('start', 'duration'),
  running: flag,
  queued: maybeAmount,
  attempts: maybeAmount,
  failures: f.optional(list(f.map({ at: amount, peer: text, code: text }), MAX_FAILURES)),
  target: maybeText,
  transport: maybeText,
  status: maybeText,
  replicated: flag,
  error: maybeText,
  unsampled: flag
})

const RESERVED_KEYS = ['__proto__', 'prototype', 'constructor']
const scalar = f.satisfying<number | boolean>('a text, a number or a flag', (value) => {
  return Number.isFinite(value) || typeof value === 'boolean'
})

const logFields = f.normalize(f.record(f.unchecked()), (fields) => {
  const entries = Object.entries(fields).filter(([key]) => !RESERVED_KEYS.includes(key))
  return Object.fromEntries(
    entries.map(([key, value]) => [text.decode(key), (typeof value === 'string' ? text : scalar).decode(value)])
  )
})

const log = f.map({
  peer: text,
  ...amounts('at', 'count'),
  level: f.oneOf(['warn', 'error']),
  kind: text,
  agent: maybeText,
  type: maybeText,
  messageId: maybeText,
  code: maybeText,
  fields: f.refine(logFields, 'at most 32 members', (fields) => Object.keys(fields).length <= 32)
})

const placement = { peer: text, at: amount, agent: text }

/** Joins and leaves are missing, because each observer takes them from its own membership view. */
const TABLES = new Map<unknown, f.Field<Report['data']>>([
  [ReportType.health, health],
  [ReportType.metrics, metrics],
  [ReportType.span, span],
  [ReportType.log, log],
  [ControlType.placed, f.map({ ...placement, type: f.oneOf([ControlType.placed]) })],
  [ControlType.moving, f.map({ ...placement, type: f.oneOf([ControlType.moving]), from: text })],
  [ControlType.moved, f.map({ ...placement, type: f.oneOf([ControlType.moved]), from: text })]
])

const letter = f.map({
  peer: text,
  // It is sent back in calls, so it must not be cut.
  id: f.string,
  agent: text,
  type: text,
  source: cut(MAX_REASON_CHARS),
  code: text,
  reason: cut(MAX_REASON_CHARS),
  ...amounts('attempts', 'at'),
  traceId: f.optional(traceId),
  pipeline: f.optional(f.map({ id: text, stage: text, sequence: amount })),
  queue: f.optional(f.map({ name: text, topic: text }))
})

const job = f.map({
  peer: text,
  id: text,
  agent: text,
  type: text,
  source: cut(MAX_REASON_CHARS),
  state: f.oneOf(JOB_STATES),
  ...amounts('attempts', 'at'),
  code: maybeText,
  traceId: f.optional(traceId)
})

const answer = f.map({
  id: amount,
  value: f.unchecked(),
  error: f.optional(f.map({ code: text, message: cut(MAX_REASON_CHARS) }))
})

/** `peer` is the authenticated sender. Throws `ERR_MALFORMED`. */
export function decodeReport(bytes: Uint8Array, peer: string): Report {
  const { type, data } = parseFrame(bytes)
  const table = TABLES.get(type)
  if (table === undefined) throw malformed('its type is unknown')
  return { type, data: own(table, data, peer) } as Report
}

/** Throws `ERR_MALFORMED`. */
export function decodeAnswer(bytes: Uint8Array): Answer {
  return f.parse(answer, parseFrame(bytes), 'monitoring answer')
}

/** Validates an item of the `trace` operation. Throws `ERR_MALFORMED`. */
export function parseSpan(value: unknown, peer: string): SpanReport {
  return own(span, value, peer)
}

/** Validates an item of the `letters` operation. Throws `ERR_MALFORMED`. */
export function parseLetter(value: unknown, peer: string): DeadLetterReport {
  return own(letter, value, peer)
}

/** Validates an item of the `jobs` operation. Throws `ERR_MALFORMED`. */
export function parseJob(value: unknown, peer: string): JobReport {
  return own(job, value, peer)
}

/** Validates the result of the `letters` operation. Throws `ERR_MALFORMED`. */
export function parseTotal(value: unknown): number {
  return f.parse(amount, value, 'number of dead letters')
}

/** A node may report only about itself. */
function own<T extends { peer: string }>(table: f.Field<T>, value: unknown, peer: string): T {
  const checked = f.parse(table, value, 'monitoring report')
  if (checked.peer !== peer) throw malformed('"peer" is not the sender')
  return checked
}
