import type { TraceContext } from '../../protocols/envelope/message.ts'

/** What OpenTelemetry calls a span's kind: who sends, who handles, who waits for an answer, who gives it. */
export type Role = 'producer' | 'consumer' | 'client' | 'server' | 'internal'

export type Attributes = Record<string, string | number | undefined>

/** What is done with a message, by OpenTelemetry's conventions for messaging. */
export interface Operation {
  readonly role: Role
  /** `'request'`; with the destination it names the span. */
  readonly name: string
  /** Left out for what no message is sent or handled by. */
  readonly type?: 'send' | 'process' | undefined
  /** An agent, a topic or a pipeline. */
  readonly destination: string
  readonly attributes?: Attributes | undefined
}

/** Something that takes time, on record. */
export interface Span {
  /** What follows from it goes on with this. */
  readonly trace: TraceContext
  set(attributes: Attributes): void
  /** With an error where it failed, of which only the code is told. The first end counts. */
  end(error?: unknown): void
}

/** Puts what is sampled on record, and tells an exporter of it. Nothing here throws, nor waits for the exporter. */
export interface Tracer {
  /** Whether what goes on with `parent` is sampled; without one a trace begins, and this decides. Call it once, before `start`. */
  samples(parent: TraceContext | undefined): boolean
  start(operation: Operation, parent: TraceContext | undefined): Span
  /** An attempt came to nothing: of the message that is sent in that trace, if it is on record. */
  failed(trace: TraceContext | undefined, peer: string, error: unknown): void
  /** Takes the number of spans that nobody got to see. */
  onDropped: (spans: number) => void
  /** Exports what it has, for a second at most. */
  stop(): Promise<void>
}

/**
 * The trace that a message has whose sending is on record: its span is that one, where it else would be the next. Whoever looks
 * for the record finds it by this object.
 */
export class SendContext implements TraceContext {
  readonly traceparent: string
  readonly tracestate: string | undefined

  constructor({ traceparent, tracestate }: TraceContext) {
    this.traceparent = traceparent
    this.tracestate = tracestate
  }
}
