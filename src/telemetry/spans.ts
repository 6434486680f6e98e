/** Wraps OpenTelemetry spans to use the node's clock, and finds them by trace context. */

import { type Span as ApiSpan, type Attributes as Given, type HrTime, SpanStatusCode } from '@opentelemetry/api'
import type { TraceContext } from '../../protocols/envelope/message/message.ts'
import { toRemoteShape } from '../../protocols/errors.ts'
import type { Attributes, Span } from './types.ts'

/** Shared by all nodes in the process. */
const recorded = new WeakMap<TraceContext, RecordedSpan>()

export function spanOf(trace: TraceContext): RecordedSpan | undefined {
  return recorded.get(trace)
}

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
      // Only the code is recorded, because error messages can contain payload data.
      this.inner.setStatus({ code: SpanStatusCode.ERROR, message: code })
      this.inner.setAttribute('error.type', code)
    }
    this.inner.end(this.#now())
  }
}

function codeOf(error: unknown): string {
  return toRemoteShape(error).code
}
