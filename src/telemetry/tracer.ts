/** Exports spans with the OpenTelemetry SDK. */

import {
  type Span as ApiSpan,
  type Tracer as ApiTracer,
  type HrTime,
  ROOT_CONTEXT,
  SpanKind,
  trace
} from '@opentelemetry/api'
import { defaultResource, detectResources, envDetector, resourceFromAttributes } from '@opentelemetry/resources'
import { TracerProvider } from '@opentelemetry/sdk-trace'
import type { TraceContext } from '../../protocols/envelope/message/message.ts'
import { continueTrace, isSampled } from '../../protocols/envelope/message/trace.ts'
import type { Clock, RandomSource } from '../base/ports.ts'
import { type AmbientContext, ambientContext, spanContextOf } from './ambient-context.ts'
import { Sampler } from './core/sampler.ts'
import type { OpenExporter } from './exporter.ts'
import { SpanQueue } from './span-queue.ts'
import { RecordedSpan, spanOf } from './spans.ts'
import { type ExportingTracer, type Operation, SendContext } from './types.ts'

export interface TracerComponents extends OpenExporter {
  /** Sampling ratio for new traces, from 0 to 1. */
  sample: number
  clock: Clock
  rng: RandomSource
  /** The node's name and PeerId. */
  name: string
  peer: string
}

/**
 * Loaded only if tracing is enabled, since it costs about 0.4 s and 25 MB. Ids and times come from the injected random
 * source and clock, so simulations are reproducible.
 */
export class OpenTelemetryTracer implements ExportingTracer {
  /** Undefined unless the application runs OpenTelemetry itself. */
  readonly ambient: AmbientContext | undefined
  readonly #sampler: Sampler
  readonly #queue: SpanQueue
  readonly #tracer: ApiTracer
  readonly #clock: Clock
  /** Wall-clock time minus monotonic time. */
  #offset = 0

  constructor({ sample, exporter, close, clock, rng, name, peer }: TracerComponents) {
    this.#clock = clock
    this.#sampler = new Sampler(sample, () => rng.random())
    this.#queue = new SpanQueue(exporter, close, clock)
    const provider = new TracerProvider({
      idGenerator: {
        generateTraceId: () => this.#sampler.traceId(),
        generateSpanId: () => this.#sampler.spanId()
      },
      // `OTEL_SERVICE_NAME` and `OTEL_RESOURCE_ATTRIBUTES` take precedence.
      resource: defaultResource()
        .merge(resourceFromAttributes({ 'service.name': name, 'service.instance.id': peer }))
        .merge(detectResources({ detectors: [envDetector] })),
      spanProcessors: [this.#queue]
    })
    this.#tracer = provider.getTracer('phoenix-mesh')
    this.ambient = ambientContext()
  }

  get onDropped(): (spans: number, failure?: string) => void {
    return this.#queue.onDropped
  }
  set onDropped(listener: (spans: number, failure?: string) => void) {
    this.#queue.onDropped = listener
  }

  samples(parent: TraceContext | undefined): boolean {
    return parent === undefined ? this.#sampler.samples() : isSampled(parent)
  }

  start({ name, type, destination, attributes }: Operation, parent: TraceContext | undefined): RecordedSpan {
    const inner = this.#tracer.startSpan(
      `${name} ${destination}`,
      {
        kind: type === undefined ? SpanKind.INTERNAL : KINDS[type],
        startTime: this.#now(),
        attributes: {
          'messaging.system': 'phoenix',
          'messaging.operation.name': name,
          'messaging.operation.type': type,
          'messaging.destination.name': destination,
          ...attributes
        }
      },
      parent === undefined ? ROOT_CONTEXT : trace.setSpanContext(ROOT_CONTEXT, spanContextOf(parent))
    )
    const context = contextOf(inner, parent)
    return new RecordedSpan(inner, type === 'send' ? new SendContext(context) : context, () => this.#now())
  }

  failed(trace: TraceContext | undefined, peer: string, error: unknown): void {
    if (trace !== undefined) spanOf(trace)?.failed(peer, error)
  }

  stop(): Promise<void> {
    return this.#queue.shutdown()
  }

  /** Wall-clock time with the monotonic clock's sub-millisecond precision. Follows clock steps. */
  #now(): HrTime {
    const monotonic = this.#clock.monotonic()
    const now = this.#clock.now()
    if (Math.abs(now - monotonic - this.#offset) > 1) this.#offset = now - monotonic
    const ms = monotonic + this.#offset
    const seconds = Math.floor(ms / 1_000)
    return [seconds, Math.floor((ms - seconds * 1_000) * 1_000_000)]
  }
}

/** From the messaging conventions. A send is a producer because its message carries the span's context. */
const KINDS = { send: SpanKind.PRODUCER, process: SpanKind.CONSUMER } as const

function contextOf(span: ApiSpan, parent: TraceContext | undefined): TraceContext {
  const { traceId, spanId } = span.spanContext()
  return parent === undefined ? { traceparent: `00-${traceId}-${spanId}-01` } : continueTrace(parent, spanId)
}
