import { isUtf8 } from 'node:buffer'
import { MeshError } from '../../errors.ts'
import { checkData, type DecodeLimit } from '../decoded-size/check.ts'
import { isBytes, Kind, survey } from '../values/kinds.ts'
import { plainForm } from '../values/plain-form.ts'
import { base64, lift, lower } from '../values/tags.ts'
import { elementsOf, isTypedArray } from '../values/typed-arrays.ts'
import { escapedNames, parseEscapedNames } from './escaped-names.ts'
import { type Bigints, hasBigints, parseBigints } from './exact-integers.ts'
import { invalidJson } from './json-errors.ts'

/** Encodes message data as UTF-8 JSON (RFC 8259). Values that JSON cannot express use the tagged forms of ../values/tags.ts. */

const TAGGED =
  Kind.undefined |
  Kind.bigint |
  Kind.date |
  Kind.bytes |
  Kind.map |
  Kind.set |
  Kind.notFinite |
  Kind.minusZero |
  Kind.tagLike |
  Kind.typedArray

/**
 * Converts to a JSON value and reports whether tagged forms were needed. It always copies, because `JSON.stringify`
 * would call a `toJSON` that is not part of the data, such as a named property of an array. Throws
 * `ERR_UNREPRESENTABLE` with a path that starts at `root`.
 */
export function toJson(value: unknown, root?: string): { value: unknown; tagged: boolean } {
  const kinds = survey(value)
  if (kinds & Kind.refused) return toJson(plainForm(value, 0, 'JSON', root), root)
  return { value: lift(value, TAGGED), tagged: (kinds & TAGGED) !== 0 }
}

/**
 * Serialises the data of a received message. Decoded or cloned data has no hidden `toJSON`, so the copy can usually be
 * skipped. Throws like `toJson`.
 */
export function toReceivedText(value: unknown, root?: string): { text: string; tagged: boolean } {
  if ((survey(value) & (TAGGED | Kind.refused)) === 0) return { text: JSON.stringify(value), tagged: false }
  const json = toJson(value, root)
  return { text: JSON.stringify(json.value), tagged: json.tagged }
}

export function toText(value: unknown, root?: string): string {
  return JSON.stringify(toJson(value, root).value)
}

const { rawJSON } = JSON as unknown as { rawJSON(text: string): unknown }

/**
 * Serialises received data without tagged forms, for people and for programs that know only JSON. Bigints become
 * digits, bytes become base64, and typed arrays, Sets and Maps become lists. The original types are not recoverable.
 */
export function toPlainText(value: unknown, indent?: number): string {
  const special = survey(value) & TAGGED
  return JSON.stringify(value ?? null, special ? untagged : undefined, indent)
}

function untagged(this: Record<string, unknown>, key: string, converted: unknown): unknown {
  const value = this[key]
  if (typeof value === 'bigint') return rawJSON(String(value))
  if (typeof value === 'number' && !Number.isFinite(value)) return String(value)
  if (typeof value !== 'object' || value === null) return value
  if (isBytes(value)) return base64(value)
  if (isTypedArray(value)) return elementsOf(value)
  return value instanceof Map || value instanceof Set ? [...value] : converted
}

export function stringify(value: unknown): Uint8Array {
  return utf8(toText(value))
}

/** Throws `ERR_MALFORMED` for invalid UTF-8, invalid JSON, excessive nesting or an invalid tagged form. */
export function parse(bytes: Uint8Array, limit?: DecodeLimit): unknown {
  if (bytes[0] === 0xef) throw new MeshError('ERR_MALFORMED', 'JSON on a link must not start with a byte order mark')
  return lower(parsePlain(bytes, limit))
}

/** Parses JSON without decoding tagged forms. Throws `ERR_MALFORMED`, or `ERR_MESSAGE_TOO_LARGE` above `limit`. */
export function parsePlain(bytes: Uint8Array, limit?: DecodeLimit): unknown {
  if (!isUtf8(bytes)) throw new MeshError('ERR_MALFORMED', 'the text is not valid UTF-8')
  checkData(bytes, 'json', limit)
  return parseText(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('utf8'))
}

/**
 * The parser for all JSON input. It keeps the digits of large integers and skips a byte order mark. Throws
 * `ERR_MALFORMED` with `details.line` and `details.column`.
 */
export function parseText(given: string, bigints: Bigints = 'if-changed'): unknown {
  const text = given.charCodeAt(0) === 0xfeff ? given.slice(1) : given
  try {
    let value = JSON.parse(text)
    const names = escapedNames(text)
    const isInexact = hasBigints(text, bigints)
    if (names.length === 0 && !isInexact) return value
    // The first tree can be collected while the second is built.
    value = undefined
    const parse = isInexact ? (valid: string) => parseBigints(valid, bigints) : JSON.parse
    return names.length === 0 ? parse(text) : parseEscapedNames(text, names, parse)
  } catch (cause) {
    throw cause instanceof MeshError ? cause : invalidJson(text, cause as Error)
  }
}

export function utf8(text: string): Uint8Array {
  const bytes = Buffer.from(text, 'utf8')
  return new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length)
}
