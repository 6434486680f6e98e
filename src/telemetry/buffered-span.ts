import type { TraceContext } from '../../protocols/envelope/message/message.ts'
import { toRemoteShape } from '../../protocols/errors.ts'
import { MAX_FAILURES, MAX_TEXT_CHARS } from '../../protocols/monitoring/constants.ts'
import type { SpanReport } from '../../protocols/monitoring/messages.ts'
import type { Clock } from '../base/ports.ts'
import type { Attributes, Operation, Span } from './types.ts'

export interface SpanOwner {
  readonly clock: Clock
  readonly peer: string
  readonly name: string
  /** Wall-clock ms with sub-millisecond precision. */
  now(): number
  ended(span: BufferedSpan, failed: boolean): void
}

/** A span in the node's buffer. It passes every call on to the `exported` span, if there is one. */
export class BufferedSpan implements Span {
  readonly trace: TraceContext
  readonly traceId: string
  readonly spanId: string
  readonly #owner: SpanOwner
  readonly #exported: Span | undefined
  readonly #began: number
  readonly #report: SpanReport

  constructor(
    owner: SpanOwner,
    { name, destination, attributes = {} }: Operation,
    trace: TraceContext,
    parent: TraceContext | undefined,
    exported?: Span
  ) {
    this.trace = trace
    this.traceId = traceIdOf(trace)
    this.spanId = spanIdOf(trace)
    this.#owner = owner
    this.#exported = exported
    this.#began = owner.clock.monotonic()
    this.#report = {
      traceId: this.traceId,
      spanId: this.spanId,
      parentId: parent && spanIdOf(parent),
      peer: owner.peer,
      node: owner.name,
      operation: name,
      destination,
      type: textOf(attributes['cloudevents.event_type']),
      messageId: textOf(attributes['messaging.message.id']),
      start: owner.now(),
      duration: 0,
      running: true,
      queued: numberOf(attributes['phoenix.queued_ms']),
      attempts: numberOf(attributes['phoenix.attempt']),
      failures: undefined,
      target: undefined,
      transport: undefined,
      status: textOf(attributes['phoenix.status']),
      // Observers look up the job of such a span, and a publication has none.
      replicated: (attributes['phoenix.durable'] === 'replicated' && name !== 'publish') || undefined,
      error: undefined,
      unsampled: undefined
    }
  }

  get messageId(): string | undefined {
    return this.#report.messageId
  }

  /** Whether it records the outcome of the job that was sent with `trace`. */
  settles(trace: TraceContext): boolean {
    return this.#report.operation === 'settle' && this.#report.parentId === spanIdOf(trace)
  }

  get hasFailed(): boolean {
    return this.#report.error !== undefined
  }

  set(attributes: Attributes): void {
    this.#exported?.set(attributes)
    const report = this.#report
    if (!report.running) return
    report.messageId ??= textOf(attributes['messaging.message.id'])
    report.attempts = numberOf(attributes['phoenix.attempts']) ?? report.attempts
    report.status = textOf(attributes['phoenix.status']) ?? report.status
    report.target = textOf(attributes['phoenix.peer'])
    report.transport = textOf(attributes['phoenix.transport'])
  }

  attemptFailed(peer: string, error: unknown): void {
    const report = this.#report
    report.failures ??= []
    if (report.failures.length === MAX_FAILURES) report.failures.shift()
    report.failures.push({ at: this.#owner.now(), peer, code: codeOf(error) })
    if (report.running) report.attempts = (report.attempts ?? 0) + 1
  }

  end(error?: unknown): void {
    this.#exported?.end(error)
    const report = this.#report
    if (!report.running) return
    report.running = undefined
    report.duration = this.#owner.clock.monotonic() - this.#began
    if (error !== undefined) report.error = codeOf(error)
    // A reply does not carry the number of attempts, so the successful one is added to the failed ones.
    else if (report.operation === 'request' || report.operation === 'stream')
      report.attempts = (report.attempts ?? 0) + 1
    this.#owner.ended(this, error !== undefined)
  }

  /** Ends a span that stands for an outcome of an unsampled message. */
  endUnsampled(error: unknown): void {
    this.end(error)
    this.#report.duration = 0
    this.#report.unsampled = true
  }

  report(): SpanReport {
    const { running, duration, failures } = this.#report
    const elapsed = running ? this.#owner.clock.monotonic() - this.#began : duration
    return { ...this.#report, duration: elapsed, failures: failures?.slice() }
  }
}

/** Requires a valid `traceparent`. */
export function traceIdOf({ traceparent }: TraceContext): string {
  return traceparent.slice(3, 35)
}

function spanIdOf({ traceparent }: TraceContext): string {
  return traceparent.slice(36, 52)
}

/** Only the code is recorded, because error messages can contain payload data. */
function codeOf(error: unknown): string {
  return textOf(toRemoteShape(error).code)!
}

function textOf(value: unknown): string | undefined {
  return typeof value === 'string' ? value.slice(0, MAX_TEXT_CHARS) : undefined
}

function numberOf(value: unknown): number | undefined {
  return typeof value === 'number' && Number.isFinite(value) ? value : undefined
}
