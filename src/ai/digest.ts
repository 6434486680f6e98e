/** Digests requests. Running jobs find their steps by these digests, so the canonical form must never change. */

import { digestOf, hexDigestOf } from '../delivery/sender/ids/digest.ts'

const DIGEST_CHARS = 20

/** Equal for values that a provider would get as the same JSON, apart from the order of keys. */
export function digest(...values: unknown[]): string {
  return hexDigestOf(JSON.stringify(canonical(values))).slice(0, DIGEST_CHARS)
}

function canonical(value: unknown): unknown {
  // A step stores a lone surrogate as U+FFFD.
  if (typeof value === 'string') return value.toWellFormed()
  if (typeof value === 'bigint') return String(value)
  if (typeof value !== 'object' || value === null) return value
  if (ArrayBuffer.isView(value))
    return { bytes: digestOf(new Uint8Array(value.buffer, value.byteOffset, value.byteLength)).toString('hex') }
  if ('toJSON' in value && typeof value.toJSON === 'function') return canonical(value.toJSON())
  if (Array.isArray(value) || value instanceof Map || value instanceof Set) return Array.from(value, canonical)
  const fields = new Map(Object.entries(value).map(([key, field]) => [key.toWellFormed(), canonical(field)]))
  return Object.fromEntries([...fields].sort(([a], [b]) => (a < b ? -1 : 1)))
}
