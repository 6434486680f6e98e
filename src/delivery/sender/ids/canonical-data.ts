/** Gives equal data one encoding, so that a repeated message is recognised whatever the order of its properties. */

import { encodeData } from '../../../../protocols/envelope/data.ts'
import { DataCode, type Outgoing } from '../../../../protocols/envelope/header/outgoing.ts'
import { readData } from '../../../../protocols/envelope/header/read-data.ts'
import { isBytes, Kind, survey } from '../../../../protocols/envelope/values/kinds.ts'

export type EncodedData = Pick<Outgoing, 'code' | 'data'>

/**
 * Re-encodes data as uncompressed MessagePack with sorted properties. Raw bytes stay raw. Digests of the result are
 * stored, so it must not change between releases. Throws `ERR_MALFORMED` or `ERR_UNREPRESENTABLE`.
 */
export function canonicalData({ code, data }: EncodedData): EncodedData {
  const value = readData(data, code)
  if (value === undefined) return { code: DataCode.none, data: encodeData(value, 'none') }
  if (typeof value === 'object' && value !== null && isBytes(value)) return { code: DataCode.bytes, data: value }
  return encode(sortedCopy(value))
}

/** Copies decoded data with the entries of objects, maps and sets in a fixed order. Arrays keep their order. */
export function sortedCopy(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value
  if (Array.isArray(value)) return value.map(sortedCopy)
  if (value instanceof Map) return new Map(sortedEntries(value) as [unknown, unknown][])
  if (value instanceof Set) return new Set(sortedEntries(value))
  const prototype = Object.getPrototypeOf(value)
  if (prototype !== Object.prototype && prototype !== null) return value
  const members = value as Record<string, unknown>
  const keys = Object.keys(members).sort()
  return Object.fromEntries(keys.map((key) => [key, sortedCopy(members[key])]))
}

function sortedEntries(collection: Iterable<unknown>): unknown[] {
  return Array.from(collection, sortedCopy)
    .map((entry) => ({ entry, bytes: encode(entry).data }))
    .sort((a, b) => Buffer.compare(a.bytes, b.bytes))
    .map(({ entry }) => entry)
}

/** Only JSON can carry text with a lone surrogate. */
function encode(value: unknown): EncodedData {
  const format = survey(value) & Kind.loneSurrogate ? 'json' : 'messagepack'
  return { code: DataCode[format], data: encodeData(value, format) }
}
