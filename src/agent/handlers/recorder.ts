import type { Message } from '../../../protocols/envelope/message/message.ts'
import { isSampled } from '../../../protocols/envelope/message/trace.ts'
import { propertyOf } from '../../../protocols/errors.ts'
import type { Clock } from '../../base/ports.ts'
import { following, hasAmbientContext, isThenable } from '../../messaging/trace-context.ts'
import { observeIterable } from '../../telemetry/observe-iterable.ts'
import type { Operation, Span, Tracer } from '../../telemetry/types.ts'
import type { Context } from '../types.ts'
import { streamOf } from './reply-stream.ts'

type Handler<C extends Context> = (message: Message, context: C) => unknown

/** When sampled messages entered a queue, in monotonic ms. */
const queuedAt = new WeakMap<Message, number>()

/**
 * Wraps handlers in a tracing span for sampled messages. Messages that a handler sends become children of that span.
 */
export class HandlerRecorder {
  readonly #tracer: Tracer
  /** The agent's name. */
  readonly #name: string
  readonly #clock: Pick<Clock, 'monotonic'>

  constructor(tracer: Tracer, name: string, clock: Pick<Clock, 'monotonic'>) {
    this.#tracer = tracer
    this.#name = name
    this.#clock = clock
  }

  /** Notes that a message has to wait for its handler. */
  queued(message: Message): void {
    if (isTraced(message) && !queuedAt.has(message)) queuedAt.set(message, this.#clock.monotonic())
  }

  /** Records that the handler threw. A sampled message has a span already. */
  failed(message: Message, attempt: number, error: unknown): void {
    if (!isTraced(message)) this.#tracer.failedUnsampled(this.#operation(message, attempt), message.trace, error)
  }

  wrap<C extends Context>(handler: Handler<C>): Handler<C> {
    // A separate function, because its closure would make every unsampled call allocate a context.
    const recorded: Handler<C> = (message, context) => {
      const sampled = isTraced(message) && this.#tracer.samples(message.trace)
      const span = sampled ? this.#start(message, context) : hasAmbientContext() ? unrecorded(message) : undefined
      return span === undefined ? handler(message, context) : runInSpan(span, context, () => handler(message, context))
    }
    return (message, context) =>
      isTraced(message) || hasAmbientContext() ? recorded(message, context) : handler(message, context)
  }

  #start(message: Message, { attempt, signal }: Context): Span {
    const since = queuedAt.get(message)
    const queued = since === undefined ? undefined : this.#clock.monotonic() - since
    const span = this.#tracer.start(this.#operation(message, attempt, queued), message.trace)
    // End the span on abort, because the handler may never return.
    signal.addEventListener('abort', () => span.end(signal.reason), { once: true })
    return span
  }

  #operation(message: Message, attempt: number, queued?: number): Operation {
    const attributes = {
      ...attributesOf(message),
      'phoenix.attempt': attempt,
      'phoenix.queued_ms': queued,
      'phoenix.durable': message.guarantee?.job === undefined ? undefined : 'replicated'
    }
    return { name: 'process', type: 'process', destination: this.#name, attributes }
  }
}

/**
 * A no-op span. Without it, a handler's own spans would attach to the span that was active when the node was created.
 */
function unrecorded({ trace }: Message): Span | undefined {
  return trace && { trace, set: () => {}, end: () => {} }
}

/** Whether the message's trace is sampled. Uses the decoded flag if present, to avoid formatting `traceparent`. */
export function isTraced(message: Message & { sampled?: boolean }): boolean {
  return message.sampled ?? (message.trace !== undefined && isSampled(message.trace))
}

/** The message's OpenTelemetry attributes. They never include its data. */
export function attributesOf({ id, type, source }: Message): Operation['attributes'] {
  return { 'messaging.message.id': id, 'cloudevents.event_type': type, 'cloudevents.event_source': source }
}

/** Runs a handler and ends the span when its value, promise or stream is complete. */
function runInSpan(span: Span, context: Context & { refusal?: unknown }, run: () => unknown): unknown {
  const ended = (value: unknown): unknown => {
    const parts = streamOf(value)
    if (parts !== undefined)
      return observeIterable(
        parts,
        (error) => span.end(error),
        (next) => following(span.trace, next)
      )
    // A handler that calls `nak()`, `term()` or `postpone()` returns normally.
    const isPostponed = propertyOf(context.refusal, 'code') === 'ERR_POSTPONED'
    if (isPostponed) span.set({ 'phoenix.status': 'postponed' })
    span.end(isPostponed ? undefined : context.refusal)
    return value
  }
  const failed = (error: unknown): never => {
    span.end(error ?? new Error())
    throw error
  }
  let result: unknown
  try {
    result = following(span.trace, run)
  } catch (error) {
    return failed(error)
  }
  // Call `then` only once, because a lazy thenable may repeat its work on each call.
  return isThenable(result) ? Promise.resolve(result).then(ended, failed) : ended(result)
}
