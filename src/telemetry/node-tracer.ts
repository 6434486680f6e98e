/** The tracer that every node has. It keeps recent spans in memory and needs no OpenTelemetry package. */

import type { TraceContext } from '../../protocols/envelope/message/message.ts'
import { continueTrace, isSampled } from '../../protocols/envelope/message/trace.ts'
import type { SpanReport } from '../../protocols/monitoring/messages.ts'
import { hashText } from '../base/core/hash.ts'
import type { Clock, RandomSource } from '../base/ports.ts'
import { BufferedSpan, type SpanOwner, traceIdOf } from './buffered-span.ts'
import { RateCap } from './core/rate-cap.ts'
import { SpanBuffer } from './core/span-buffer.ts'
import { TraceQuota } from './core/trace-quota.ts'
import {
  type DestinationKind,
  type ExportingTracer,
  type Operation,
  SendContext,
  type SettledJob,
  type Span,
  type Tracer
} from './types.ts'

/** Spans in each tier of the buffer. A span takes less than 1 KB. */
const CAPACITY = 2_048
/** Callers decide which traces are sampled, so the node bounds the cost of recording them. */
const MAX_SPANS_PER_SECOND = 2_000
const MAX_UNSAMPLED_FAILURES_PER_SECOND = 10

export interface NodeTracerComponents {
  clock: Clock
  rng: RandomSource
  /** The node's name and PeerId. */
  name: string
  peer: string
  /** Present if `observability.tracing` is set. It then decides which new traces are sampled, and supplies the ids. */
  exporter: ExportingTracer | undefined
}

/**
 * Records the spans of sampled messages, and the failures of all others. Without an exporter, it starts a sampled trace
 * only within the quotas that monitoring refills, so an unsampled message of an unwatched node costs one comparison.
 */
export class NodeTracer implements Tracer, SpanOwner {
  readonly clock: Clock
  readonly peer: string
  readonly name: string
  /** Called when a span starts or ends. */
  onSpan: ((span: BufferedSpan) => void) | undefined
  readonly #rng: RandomSource
  readonly #exporter: ExportingTracer | undefined
  readonly #buffer = new SpanBuffer<BufferedSpan>(CAPACITY)
  #quotas: Record<DestinationKind, TraceQuota> | undefined
  readonly #spanCap = new RateCap(MAX_SPANS_PER_SECOND)
  readonly #failureCap = new RateCap(MAX_UNSAMPLED_FAILURES_PER_SECOND)
  readonly #sends = new WeakMap<TraceContext, BufferedSpan>()
  /** Span ids are this prefix and a counter. Drawing them at random would change the course of a seeded simulation. */
  readonly #idPrefix: string
  #lastId = 0
  /** Wall-clock time minus monotonic time. */
  #offset = 0

  constructor({ clock, rng, name, peer, exporter }: NodeTracerComponents) {
    this.clock = clock
    this.peer = peer
    this.name = name
    this.#rng = rng
    this.#exporter = exporter
    this.#idPrefix = hex(hashText(`${peer} ${clock.now()}`) | 1)
  }

  /** Starts an interval in which new traces are sampled. */
  refillQuotas(): void {
    this.#quotas ??= { agent: new TraceQuota(), topic: new TraceQuota(), pipeline: new TraceQuota() }
    for (const quota of Object.values(this.#quotas)) quota.refill()
  }

  stopSampling(): void {
    this.#quotas = undefined
  }

  samples(parent: TraceContext | undefined, kind: DestinationKind = 'agent', destination = ''): boolean {
    if (this.#exporter !== undefined) return this.#exporter.samples(parent)
    if (parent === undefined) return this.#quotas?.[kind].admits(destination) ?? false
    return isSampled(parent) && this.#hasRoom(parent)
  }

  start(operation: Operation, parent: TraceContext | undefined): Span {
    const exported = this.#exporter?.start(operation, parent)
    if (exported !== undefined && !this.#hasRoom(exported.trace)) return exported
    const trace = exported?.trace ?? this.#contextOf(operation, parent)
    const span = new BufferedSpan(this, operation, trace, parent, exported)
    if (operation.type === 'send') this.#sends.set(trace, span)
    this.#buffer.add(span)
    this.onSpan?.(span)
    return span
  }

  failed(trace: TraceContext | undefined, peer: string, error: unknown): void {
    if (trace === undefined) return
    this.#exporter?.failed(trace, peer, error)
    const span = this.#sends.get(trace)
    if (span === undefined) return
    span.attemptFailed(peer, error)
    this.onSpan?.(span)
  }

  failedUnsampled(operation: Operation, parent: TraceContext | undefined, error: unknown): void {
    this.#recordUnsampled(operation, parent, error ?? new Error())
  }

  settled({ agent, id, type, attempts, error, status }: SettledJob, trace: TraceContext): void {
    const attributes = {
      'messaging.message.id': id,
      'cloudevents.event_type': type,
      'phoenix.attempt': attempts,
      'phoenix.status': status
    }
    const operation = { name: 'settle', destination: agent, attributes } as const
    if (!isSampled(trace)) this.#recordUnsampled(operation, trace, error)
    else if (this.samples(trace)) this.start(operation, trace).end(error)
  }

  hasSettled(trace: TraceContext): boolean {
    return this.#buffer.get(traceIdOf(trace)).some((span) => span.settles(trace))
  }

  #recordUnsampled(operation: Operation, parent: TraceContext | undefined, error: unknown): void {
    if (!this.#failureCap.admits(this.clock.monotonic())) return
    const spanId = this.#nextSpanId()
    const trace = parent ? continueTrace(parent, spanId) : { traceparent: `00-${spanId}${spanId}-${spanId}-00` }
    const span = new BufferedSpan(this, operation, trace, parent)
    this.#buffer.add(span)
    span.endUnsampled(error)
  }

  ended(span: BufferedSpan, failed: boolean): void {
    // A long operation can outlast its place in the buffer.
    this.#buffer.add(span)
    if (failed) this.#buffer.pin(span.traceId)
    this.onSpan?.(span)
  }

  /** Returns this node's spans of a trace, and keeps them longer because somebody is interested in them. */
  spansOf(traceId: string): SpanReport[] {
    this.#buffer.pin(traceId)
    return this.#buffer.get(traceId).map((span) => span.report())
  }

  /** The id of a buffered trace that has a span of the message. */
  traceOfMessage(messageId: string): string | undefined {
    return [...this.#buffer.traces()].flat().find((span) => span.messageId === messageId)?.traceId
  }

  /** The newest spans. Up to half of them are from failed and requested traces. */
  latest(limit: number): SpanReport[] {
    const spans = [...this.#buffer.traces()].flat()
    const pinned = this.#buffer.pinnedSpans
    const kept = spans.splice(spans.length - pinned).slice(-limit / 2)
    return [...spans.slice(kept.length - limit), ...kept].map((span) => span.report())
  }

  /** Follows steps of the wall clock. */
  now(): number {
    const monotonic = this.clock.monotonic()
    const offset = this.clock.now() - monotonic
    if (Math.abs(offset - this.#offset) > 1) this.#offset = offset
    return monotonic + this.#offset
  }

  #hasRoom(trace: TraceContext): boolean {
    return !this.#buffer.isFull(traceIdOf(trace)) && this.#spanCap.admits(this.clock.monotonic())
  }

  #contextOf({ type }: Operation, parent: TraceContext | undefined): TraceContext {
    const spanId = this.#nextSpanId()
    const context = parent
      ? continueTrace(parent, spanId)
      : { traceparent: `00-${Buffer.from(this.#rng.bytes(16)).toString('hex')}-${spanId}-01` }
    return type === 'send' ? new SendContext(context) : context
  }

  #nextSpanId(): string {
    return this.#idPrefix + hex(++this.#lastId)
  }
}

function hex(word: number): string {
  return (word >>> 0).toString(16).padStart(8, '0')
}
