import { context, createContextKey, ROOT_CONTEXT, type SpanContext, type TraceState, trace } from '@opentelemetry/api'
import type { TraceContext } from '../../protocols/envelope/message/message.ts'
import {
  formatTraceparent,
  formatTracestate,
  parseTraceparent,
  parseTracestate,
  type StateMember
} from '../../protocols/envelope/message/trace.ts'
import { spanOf } from './spans.ts'

/** Reads and sets the process's active OpenTelemetry context. */
export interface AmbientContext {
  active(): TraceContext | undefined
  within<T>(trace: TraceContext, run: () => T): T
}

/** Returns undefined if no context manager is registered yet. */
export function ambientContext(): AmbientContext | undefined {
  const probe = createContextKey('phoenix-mesh')
  const isKept = context.with(ROOT_CONTEXT.setValue(probe, true), () => context.active().getValue(probe) === true)
  if (!isKept) return undefined
  return {
    active: () => {
      const active = trace.getSpanContext(context.active())
      return active && trace.isSpanContextValid(active) ? textOf(active) : undefined
    },
    within: (parent, run) => {
      const span = spanOf(parent)?.inner
      const within = span
        ? trace.setSpan(ROOT_CONTEXT, span)
        : trace.setSpanContext(ROOT_CONTEXT, spanContextOf(parent))
      return context.with(within, run)
    }
  }
}

/** Requires a valid `traceparent`. */
export function spanContextOf({ traceparent, tracestate }: TraceContext): SpanContext {
  const { traceId, spanId, flags } = parseTraceparent(traceparent)!
  const known = { traceId, spanId, traceFlags: flags, isRemote: true }
  return tracestate === undefined ? known : { ...known, traceState: traceStateOf(parseTracestate(tracestate) ?? []) }
}

/** OpenTelemetry's own implementation drops the keys that only Trace Context level 2 allows. */
function traceStateOf(members: readonly StateMember[]): TraceState {
  const without = (key: string): StateMember[] => members.filter(([name]) => name !== key)
  return {
    get: (key) => members.find(([name]) => name === key)?.[1],
    set: (key, value) => traceStateOf([[key, value], ...without(key)]),
    unset: (key) => traceStateOf(without(key)),
    serialize: () => formatTracestate(members)
  }
}

function textOf({ traceId, spanId, traceFlags, traceState }: SpanContext): TraceContext {
  const traceparent = formatTraceparent({ traceId, spanId, flags: traceFlags & 3 })
  const tracestate = traceState?.serialize()
  return tracestate ? { traceparent, tracestate } : { traceparent }
}
