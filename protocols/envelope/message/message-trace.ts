import type { TraceContext } from './message.ts'
import { continueTrace } from './trace.ts'

/** Derives trace and span ids from message ids, so that trace context is sent only when it continues another trace. */

/**
 * Returns the trace of a message without a parent. The message id is the trace id, and its second half the span id.
 * `ours` means that the id was generated rather than supplied by the caller.
 */
export function rootTrace(id: string, ours: boolean): TraceContext {
  const hex = digitsOf(id, ours)
  return { traceparent: `00-${hex}-${hex.slice(16)}-00` }
}

/** Returns a child span whose id is the second half of the message id, which is unique. */
export function nextSpan(parent: TraceContext, id: string, ours: boolean): TraceContext {
  return continueTrace(parent, ours ? id.slice(19, 23) + id.slice(24) : digitsOf(id, false).slice(16))
}

export function traceOf(traceparent: string, tracestate: string | undefined): TraceContext {
  return tracestate === undefined ? { traceparent } : { traceparent, tracestate }
}

/** A UUID whose second half is not all zero, and is therefore a valid span id. */
const UUID = /^[0-9a-f]{8}(?:-[0-9a-f]{4}){2}-(?!0000-0{12}$)[0-9a-f]{4}-[0-9a-f]{12}$/

/** Converts a message id to a 32-digit trace id. Caller-supplied ids that are not UUIDs are hashed. */
function digitsOf(id: string, ours: boolean): string {
  if (ours || (id.length === 36 && UUID.test(id)))
    return id.slice(0, 8) + id.slice(9, 13) + id.slice(14, 18) + id.slice(19, 23) + id.slice(24)
  return fnv1a(id, 0x811c9dc5) + fnv1a(id, 0x9e3779b9) + fnv1a(id, 0x243f6a88) + fnv1a(id, 0xb7e15162)
}

/** `toString(16)` is slow for numbers beyond 31 bits. */
const HEX = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, '0'))

/** Non-cryptographic hash of eight hex digits. It is always odd, so never all zero. */
function fnv1a(text: string, basis: number): string {
  let hash = basis
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193)
  hash ^= hash >>> 15
  return HEX[hash >>> 24]! + HEX[(hash >>> 16) & 0xff]! + HEX[(hash >>> 8) & 0xff]! + HEX[(hash & 0xff) | 1]!
}
