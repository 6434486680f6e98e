/** Tracks the message being handled, so that messages sent by its handler continue its trace. */

import { AsyncLocalStorage } from 'node:async_hooks'
import type { Message, TraceContext } from '../../protocols/envelope/message/message.ts'
import { checkAttributes } from '../../protocols/envelope/message/validate.ts'

/**
 * Costs about 0.3 µs per call, so it is used only for asynchronous handlers. A handler that has never returned a
 * promise uses just `enter` and `leave`.
 */
const storage = new AsyncLocalStorage<Handling>()
let running: Handling | undefined
/** Before Node.js 24, the first use of `storage` slows down every promise of the process. */
let storageIsFree = Number.parseInt(process.versions.node, 10) >= 24

/** The run of a handler, or a span within one. */
export interface Handling {
  /** The parent of messages sent in this context. */
  readonly message: Pick<Message, 'trace' | 'routing'> & { readonly source?: string }
  /** `subscription` is set for the run of a subscription's handler. */
  readonly inbound?: { readonly subscription?: string | undefined }
  /** The run that this context is part of, unless it is the run itself. */
  readonly outer?: Handling | undefined
  /** Set for the run of a replicated job. See `JobOutput`. */
  readonly job?: { readonly stranded: Promise<never>; stakes: number } | undefined
}

/** The process's OpenTelemetry context, in which a handler may open its own spans. */
export interface AmbientContext {
  active(): TraceContext | undefined
  within<T>(trace: TraceContext, run: () => T): T
}

let ambient: AmbientContext | undefined

/** From now on, a span active in `given` takes precedence over the message being handled. */
export function setAmbientContext(given: AmbientContext): void {
  ambient = given
}

export function hasAmbientContext(): boolean {
  return ambient !== undefined
}

/** Returns what `leave` restores. */
export function enter(handling: Handling): Handling | undefined {
  const before = running
  running = handling
  return before
}

export function leave(before: Handling | undefined): void {
  running = before
}

export function within<T>(handling: Handling, run: () => T): T {
  storageIsFree = true
  return storage.run(handling, run)
}

/** For a handler that may turn out to be asynchronous. Its continuations keep `currentRun`, but not the trace. */
export function withinRun<T>(outer: Handling, run: () => T): T {
  return storageIsFree ? storage.run({ message: {}, outer }, run) : run()
}

/** The run of the handler that this code belongs to. The handler may have returned since. */
export function currentRun(): Handling | undefined {
  const current = running ?? storage.getStore()
  return current?.outer ?? current
}

/** Makes `trace` the parent of everything that `run` sends, including after awaits. */
export function following<T>(trace: TraceContext, run: () => T): T {
  const from = { message: { trace, routing: (running ?? storage.getStore())?.message.routing }, outer: currentRun() }
  if (ambient !== undefined) return ambient.within(trace, () => followed(from, run))
  return followed(from, run)
}

function followed<T>(from: Handling, run: () => T): T {
  const before = enter(from)
  try {
    return storage.run(from, run)
  } finally {
    leave(before)
  }
}

/** The name of the agent whose handler is running this code. */
export function currentAgent(): string | undefined {
  return (running ?? storage.getStore())?.message.routing?.target
}

/** The trace of the message being handled, or of a span that was opened since; undefined outside any handler. */
export function currentTrace(): TraceContext | undefined {
  return ambient?.active() ?? (running ?? storage.getStore())?.message.trace
}

/**
 * Returns the given trace, or else the current one. A carrier without `traceparent`, which is what a tracer with no
 * open span produces, counts as not given. Throws `ERR_INVALID_MESSAGE`.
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

/**
 * Whether the handler is an `async` function or a generator. Callers detect other asynchronous handlers by their
 * result.
 */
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
