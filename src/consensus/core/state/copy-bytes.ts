/** Detaches decoded values from the buffer that they were decoded from. */

import { malformed } from './validation.ts'

/**
 * The encoder's depth limit minus the levels that a snapshot adds. A deeper command could be decoded but never
 * snapshotted.
 */
const MAX_DEPTH = 124

/**
 * Copies all byte arrays in the value, in place where possible, so that it neither retains nor aliases its source
 * buffer. Throws `ERR_MALFORMED` if it is nested too deeply.
 */
export function withOwnBytes(value: unknown, depth = MAX_DEPTH): unknown {
  if (typeof value !== 'object' || value === null) return value
  if (depth === 0) throw malformed('the value is nested too deeply')
  if (value instanceof Uint8Array) return new Uint8Array(value)
  if (Array.isArray(value)) return ownItems(value, depth - 1)
  // A decoded typed array has its own buffer. Its wire form takes two more levels.
  if (ArrayBuffer.isView(value) || value instanceof ArrayBuffer) {
    if (depth <= 2) throw malformed('the value is nested too deeply')
    return value
  }
  if (value instanceof Map)
    return new Map(Array.from(value, ([k, v]) => [withOwnBytes(k, depth - 1), withOwnBytes(v, depth - 1)]))
  if (value instanceof Set) return new Set(Array.from(value, (item) => withOwnBytes(item, depth - 1)))
  return ownMembers(value as Record<string, unknown>, depth - 1)
}

function ownItems(value: unknown[], depth: number): unknown[] {
  for (let i = 0; i < value.length; i++) {
    const item = value[i]
    if (typeof item === 'object' && item !== null) value[i] = withOwnBytes(item, depth)
  }
  return value
}

function ownMembers(value: Record<string, unknown>, depth: number): Record<string, unknown> {
  for (const key in value) {
    const member = value[key]
    if (typeof member !== 'object' || member === null) continue
    const own = withOwnBytes(member, depth)
    // Safe even for `__proto__`, which is already an own property.
    if (own !== member) value[key] = own
  }
  return value
}
