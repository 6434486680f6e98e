import { AsyncLocalStorage } from 'node:async_hooks'
import type { Message, TraceContext } from '../../protocols/envelope/message.ts'
import { checkAttributes } from '../../protocols/envelope/validate.ts'

/**
 * Which message is being handled, so that whatever its handler sends follows from it. The asynchronous storage, which
 * costs about 0.3 µs, is for handlers that go on after an await; one that never returned a promise is done when its
 * call is, and only `enter`s and `leave`s.
 */
const storage = new AsyncLocalStorage<Followed>()
let running: Followed | undefined

/** What is sent meanwhile follows from it. */
type Followed = Pick<Message, 'trace' | 'routing'>

/** What else keeps a trace for this process: OpenTelemetry, whose spans a handler may open around what it sends. */
export interface Surroundings {
  active(): TraceContext | undefined
  within<T>(trace: TraceContext, run: () => T): T
}

let surroundings: Surroundings | undefined

/** From now on what is active there is the newest word. */
export function surroundWith(given: Surroundings): void {
  surroundings = given
}

export function isSurrounded(): boolean {
  return surroundings !== undefined
}

/** Returns what `leave` restores. */
export function enter(message: Followed): Followed | undefined {
  const before = running
  running = message
  return before
}

export function leave(before: Followed | undefined): void {
  running = before
}

export function within<T>(message: Message, run: () => T): T {
  return storage.run(message, run)
}

/** What is sent in `run`, now and after each await, goes on with that trace, whatever is being handled. */
export function following<T>(trace: TraceContext, run: () => T): T {
  const from = { trace, routing: (running ?? storage.getStore())?.routing }
  if (surroundings !== undefined) return surroundings.within(trace, () => followed(from, run))
  return followed(from, run)
}

function followed<T>(from: Followed, run: () => T): T {
  const before = enter(from)
  try {
    return storage.run(from, run)
  } finally {
    leave(before)
  }
}

/** The name of the agent whose handler is running this code. */
export function currentAgent(): string | undefined {
  return (running ?? storage.getStore())?.routing?.target
}

/** The trace of the message being handled, or of a span that was opened since; undefined outside any handler. */
export function currentTrace(): TraceContext | undefined {
  return surroundings?.active() ?? (running ?? storage.getStore())?.trace
}

/**
 * What a message follows from: the trace that its sender names, else the message being handled. One without `traceparent` names
 * nothing: so a tracer leaves it that has no span open. Throws `ERR_INVALID_MESSAGE`.
 */
export function parentOf(named: Partial<TraceContext> | undefined): TraceContext | undefined {
  if (named === undefined) return currentTrace()
  if (typeof named !== 'object' || named === null) checkAttributes({ trace: named })
  const { traceparent, tracestate } = named
  if (traceparent === undefined) return currentTrace()
  const trace = tracestate === undefined ? { traceparent } : { traceparent, tracestate }
  checkAttributes({ trace })
  return trace
}

/** Whether a handler may go on after its call: known for `async` functions and generators, learnt for others. */
export function isAsynchronous(handler: (...parameters: never[]) => unknown): boolean {
  const kind: unknown = Object.getPrototypeOf(handler)
  return kind === ASYNC_FUNCTION || kind === ASYNC_GENERATOR || kind === GENERATOR
}

const ASYNC_FUNCTION: unknown = Object.getPrototypeOf(async () => {})
const ASYNC_GENERATOR: unknown = Object.getPrototypeOf(async function* () {})
const GENERATOR: unknown = Object.getPrototypeOf(function* () {})

export function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof value === 'object' && value !== null && typeof (value as { then?: unknown }).then === 'function'
}
