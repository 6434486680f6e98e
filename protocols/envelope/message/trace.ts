import type { TraceContext } from './message.ts'

/**
 * W3C Trace Context level 2. These functions never throw. An invalid trace counts as
 * absent, and the receiver starts a new one (§2.2, "Processing model").
 */

/** Maximum number of list members in a tracestate (§3.3.1.1). */
const MAX_STATE_MEMBERS = 32
/** The tracestate length that every implementation must propagate (§3.3.1.5). Longer values are truncated. */
const MAX_STATE_LENGTH = 512
/** Members longer than this are dropped first on truncation (§3.3.1.5). */
const LONG_MEMBER = 128
export const TraceFlag = { sampled: 0x01, random: 0x02 } as const
const KNOWN_FLAGS = TraceFlag.sampled | TraceFlag.random

export interface TraceParent {
  /** 32 lower-case hexadecimal digits, not all zero. */
  traceId: string
  /** The parent span: 16 lower-case hexadecimal digits, not all zero. */
  spanId: string
  /** A combination of `TraceFlag` values. Unknown flags are dropped. */
  flags: number
}

const TRACEPARENT = /^([0-9a-f]{2})-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})(-.*)?$/

/** Returns undefined for an invalid traceparent. For later versions, reads the fields of version 00 (§3.2.4). */
export function parseTraceparent(text: string): TraceParent | undefined {
  const match = TRACEPARENT.exec(text)
  if (match === null) return undefined
  const [, version, traceId, spanId, flags, more] = match
  if (version === 'ff' || (version === '00' && more !== undefined)) return undefined
  if (/^0+$/.test(traceId!) || /^0+$/.test(spanId!)) return undefined
  return { traceId: traceId!, spanId: spanId!, flags: parseInt(flags!, 16) & KNOWN_FLAGS }
}

export function formatTraceparent(parent: TraceParent): string {
  return `00-${parent.traceId}-${parent.spanId}-${parent.flags.toString(16).padStart(2, '0')}`
}

const DASH = 0x2d
/** The value of each lower-case hexadecimal digit by its character code, and -1 for other ASCII characters. */
const DIGITS = Int8Array.from({ length: 0x80 }, (_, code) => '0123456789abcdef'.indexOf(String.fromCharCode(code)))

/** Writes the 25 bytes of trace id, span id and flags. Returns false unless the text has the form of version 00. */
export function packTraceparent(text: string, target: Uint8Array): boolean {
  if (text.length !== 55 || !text.startsWith('00')) return false
  for (let i = 0, at = 2; i < 25; i++, at += 2) {
    if ((i === 0 || i === 16 || i === 24) && text.charCodeAt(at++) !== DASH) return false
    const byte = ((DIGITS[text.charCodeAt(at)] ?? -1) << 4) | (DIGITS[text.charCodeAt(at + 1)] ?? -1)
    if (byte < 0) return false
    target[i] = byte
  }
  return true
}

/** Whether the sampled flag is set. The traceparent must be valid. */
export function isSampled({ traceparent }: TraceContext): boolean {
  return (parseInt(traceparent.charAt(54), 16) & TraceFlag.sampled) !== 0
}

export type StateMember = readonly [key: string, value: string]

const STATE_KEY = /^[a-z0-9][a-z0-9_*/@-]{0,255}$/
/** Printable ASCII except `,` and `=`, without a trailing space (§3.3.1.3.2). */
const STATE_VALUE = /^[\x20-\x2b\x2d-\x3c\x3e-\x7e]{0,255}[\x21-\x2b\x2d-\x3c\x3e-\x7e]$/

/** Returns the members, newest first, or undefined if any part of the tracestate is invalid (§4.3). */
export function parseTracestate(text: string): readonly StateMember[] | undefined {
  const members = new Map<string, string>()
  const parts = text.split(',')
  for (const part of parts) {
    const member = part.replace(/^[ \t]+|[ \t]+$/g, '')
    if (member === '') continue
    const split = member.indexOf('=')
    const key = member.slice(0, split)
    const value = member.slice(split + 1)
    if (split < 0 || !STATE_KEY.test(key) || !STATE_VALUE.test(value) || members.has(key)) return undefined
    if (members.size === MAX_STATE_MEMBERS) return undefined
    members.set(key, value)
  }
  return [...members]
}

/** Formats the newest members that fit the limits. Long members are dropped first. */
export function formatTracestate(members: readonly StateMember[]): string {
  let kept = members.slice(0, MAX_STATE_MEMBERS).map(([key, value]) => `${key}=${value}`)
  if (kept.join(',').length > MAX_STATE_LENGTH) kept = kept.filter((member) => member.length <= LONG_MEMBER)
  while (kept.join(',').length > MAX_STATE_LENGTH) kept.pop()
  return kept.join(',')
}

/**
 * Validates a received trace context. Returns undefined if the traceparent is invalid, and omits an invalid tracestate.
 * Valid values are kept unchanged.
 */
export function receivedTrace(traceparent: unknown, tracestate?: unknown): TraceContext | undefined {
  if (typeof traceparent !== 'string' || parseTraceparent(traceparent) === undefined) return undefined
  const members = typeof tracestate === 'string' ? parseTracestate(tracestate) : undefined
  return members === undefined || members.length === 0
    ? { traceparent }
    : { traceparent, tracestate: tracestate as string }
}

/** A version 00 traceparent without unknown flags. */
const OWN_FORM = /^00.{50}-0[0-3]$/

/**
 * Returns the context of a child span, as version 00, with the trace id and state of a valid parent.
 *
 * @param spanId the child's span id: 16 hexadecimal digits, not all zero
 *
 * @example
 * const trace = continueTrace(message.trace, 'b7ad6b7169203331')
 */
export function continueTrace({ traceparent, tracestate }: TraceContext, spanId: string): TraceContext {
  const next = OWN_FORM.test(traceparent)
    ? `${traceparent.slice(0, 36)}${spanId}${traceparent.slice(52)}`
    : formatTraceparent({ ...parseTraceparent(traceparent)!, spanId })
  if (tracestate === undefined) return { traceparent: next }
  if (tracestate.length <= MAX_STATE_LENGTH) return { traceparent: next, tracestate }
  const cut = formatTracestate(parseTracestate(tracestate) ?? [])
  return cut === '' ? { traceparent: next } : { traceparent: next, tracestate: cut }
}

/** Sets a tracestate member and moves it to the front, as §3.5 requires. */
export function withState(trace: TraceContext, key: string, value: string): TraceContext {
  const others = (parseTracestate(trace.tracestate ?? '') ?? []).filter(([name]) => name !== key)
  if (!STATE_KEY.test(key) || !STATE_VALUE.test(value)) return trace
  return { traceparent: trace.traceparent, tracestate: formatTracestate([[key, value], ...others]) }
}
