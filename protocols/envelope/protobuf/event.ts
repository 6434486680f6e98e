import { isoTime } from '../message/iso-time.ts'
import type { ExtensionValue } from '../message/message.ts'

/** Field tags of cloudevents.proto, and helpers shared by its reader and writer. */

const LENGTH = 2

export const Field = {
  id: (1 << 3) | LENGTH,
  source: (2 << 3) | LENGTH,
  specversion: (3 << 3) | LENGTH,
  type: (4 << 3) | LENGTH,
  attribute: (5 << 3) | LENGTH,
  binary: (6 << 3) | LENGTH,
  text: (7 << 3) | LENGTH,
  proto: (8 << 3) | LENGTH
} as const

/** Field tags of an attribute value. */
export const Attribute = {
  boolean: 1 << 3,
  integer: 2 << 3,
  string: (3 << 3) | LENGTH,
  bytes: (4 << 3) | LENGTH,
  uri: (5 << 3) | LENGTH,
  uriReference: (6 << 3) | LENGTH,
  timestamp: (7 << 3) | LENGTH
} as const

/** Field tags of a map entry. google.protobuf.Any uses the same ones for its type and value. */
export const Pair = { key: (1 << 3) | LENGTH, value: (2 << 3) | LENGTH } as const

/** Field tags of google.protobuf.Timestamp. */
export const Timestamp = { seconds: 1 << 3, nanos: 2 << 3 } as const

/** The type URL of `Value` in value.proto. */
export const VALUE_TYPE = 'type.googleapis.com/phoenix.envelope.v1.Value'

/** Extension that keeps the original time string if a Timestamp cannot, as for `2026-01-02T03:04:05+02:00`. */
export const WRITTEN_TIME = 'phoenixtime'

/** Whether the content type is JSON, in which case text data must be parsed. */
export function isJson(datacontenttype: unknown): boolean {
  return typeof datacontenttype === 'string' && /^[^;]+[/+]json[ \t]*(?:;|$)/i.test(datacontenttype)
}

/** Key under which a message keeps unknown Protobuf fields. They survive an object spread and are encoded again. */
export const FOREIGN = Symbol('fields of another version')

export interface Foreign {
  /** Unknown fields in their original encoding. */
  readonly fields: Uint8Array[]
  /** Extensions of types that `ExtensionValue` lacks, with the decoded value and the original encoding. */
  readonly typed: Map<string, { value: ExtensionValue; field: Uint8Array }>
}

/** Formats as RFC 3339 in UTC with 3, 6 or 9 fractional digits. Returns '' outside the range of a `Date`. */
export function formatTimestamp(seconds: number, nanos: number): string {
  const ms = seconds * 1_000 + Math.floor(nanos / 1_000_000)
  if (!(Math.abs(ms) <= 8.64e15)) return ''
  const finer = nanos % 1_000_000
  if (finer === 0) return isoTime(ms)
  return `${isoTime(ms).slice(0, -1)}${`${finer}`.padStart(6, '0').replace(/000$/, '')}Z`
}
