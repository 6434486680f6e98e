/** Tracing interfaces that do not load the OpenTelemetry SDK. */

import type { TraceContext } from '../../protocols/envelope/message/message.ts'

export type Attributes = Record<string, string | number | undefined>

/** A traced operation, following OpenTelemetry's messaging conventions. */
export interface Operation {
  /** For example `'request'`. The span name is this followed by the destination. */
  readonly name: string
  /** Decides the span's kind. Omitted if the operation neither sends nor processes a message. */
  readonly type?: 'send' | 'process' | undefined
  /** An agent, a topic or a pipeline. */
  readonly destination: string
  readonly attributes?: Attributes | undefined
}

export interface Span {
  /** The parent context for child spans. */
  readonly trace: TraceContext
  set(attributes: Attributes): void
  /** Records only the error's code. Later calls are ignored. */
  end(error?: unknown): void
}

/** Each kind has its own quota of new traces. */
export type DestinationKind = 'agent' | 'topic' | 'pipeline'

/** Records spans. Recording never throws or waits. */
export interface Tracer {
  /** Follows the parent's sampling decision, or makes one for a new trace. Call it once, before `start`. */
  samples(parent: TraceContext | undefined, kind?: DestinationKind, destination?: string): boolean
  start(operation: Operation, parent: TraceContext | undefined): Span
  /** Adds a failed attempt to the send span of `trace`, if it is sampled. */
  failed(trace: TraceContext | undefined, peer: string, error: unknown): void
  /** Records the failure of an operation that has no span. Without `parent` it starts a trace. */
  failedUnsampled(operation: Operation, parent: TraceContext | undefined, error: unknown): void
  /** Records the outcome of a job that outlived its `send` span. `trace` is the context of its message. */
  settled(job: SettledJob, trace: TraceContext): void
  /** Whether the buffer has the outcome of the job that was sent with `trace`. */
  hasSettled(trace: TraceContext): boolean
}

export interface SettledJob {
  readonly agent: string
  readonly id: string
  readonly type: string
  readonly attempts?: number | undefined
  /** Why it failed, unless it succeeded or was cancelled. */
  readonly error?: unknown
  /** `'sent'` means that the message has left, and no acknowledgement is expected. */
  readonly status?: 'cancelled' | 'sent' | undefined
}

/** Sends sampled spans to a collector. */
export interface ExportingTracer extends Pick<Tracer, 'samples' | 'start' | 'failed'> {
  /** Receives the number of spans that could not be exported, and the reason when exports start to fail. */
  onDropped: (spans: number, failure?: string) => void
  /** Flushes for at most one second. */
  stop(): Promise<void>
}

/**
 * The context of a traced send. The message carries this span id instead of a new one, and the span is looked up by
 * this object's identity.
 */
export class SendContext implements TraceContext {
  readonly traceparent: string
  readonly tracestate: string | undefined

  constructor({ traceparent, tracestate }: TraceContext) {
    this.traceparent = traceparent
    this.tracestate = tracestate
  }
}
