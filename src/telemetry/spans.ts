import { type Span as ApiSpan, type Attributes as Given, type HrTime, SpanStatusCode } from '@opentelemetry/api'
import type { TraceContext } from '../../protocols/envelope/message.ts'
import { toRemoteShape } from '../../protocols/errors.ts'
import type { Attributes, Span } from './types.ts'

/** Of all nodes in this process, by the trace that follows from each. */
const recorded = new WeakMap<TraceContext, RecordedSpan>()

export function spanOf(trace: TraceContext): RecordedSpan | undefined {
  return recorded.get(trace)
}

/** A span of OpenTelemetry's SDK, by the node's own clock. */
export class RecordedSpan implements Span {
  readonly trace: TraceContext
  readonly inner: ApiSpan
  readonly #now: () => HrTime

  constructor(inner: ApiSpan, trace: TraceContext, now: () => HrTime) {
    this.inner = inner
    this.trace = trace
    this.#now = now
    recorded.set(trace, this)
  }

  set(attributes: Attributes): void {
    if (this.inner.isRecording()) this.inner.setAttributes(attributes as Given)
  }

  failed(peer: string, error: unknown): void {
    if (!this.inner.isRecording()) return
    this.inner.addEvent('attempt failed', { 'phoenix.peer': peer, 'error.type': codeOf(error) }, this.#now())
  }

  end(error?: unknown): void {
    if (!this.inner.isRecording()) return
    if (error !== undefined) {
      const code = codeOf(error)
      // An error's message may have what a message was about.
      this.inner.setStatus({ code: SpanStatusCode.ERROR, message: code })
      this.inner.setAttribute('error.type', code)
    }
    this.inner.end(this.#now())
  }
}

function codeOf(error: unknown): string {
  return toRemoteShape(error).code
}
