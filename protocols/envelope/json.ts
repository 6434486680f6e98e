import { isUtf8 } from 'node:buffer'
import { MeshError } from '../errors.ts'
import { escapedNames, parseEscapedNames } from './escaped-names.ts'
import { Kind, survey } from './kinds.ts'
import { plainForm } from './plain-form.ts'
import { lift, lower } from './tags.ts'

/** Encodes message data as UTF-8 JSON (RFC 8259). Values that JSON cannot express use the tagged forms of tags.ts. */

const TAGGED =
  Kind.undefined |
  Kind.bigint |
  Kind.date |
  Kind.bytes |
  Kind.map |
  Kind.set |
  Kind.notFinite |
  Kind.minusZero |
  Kind.tagLike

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

export function stringify(value: unknown): Uint8Array {
  return utf8(toText(value))
}

/** Throws `ERR_MALFORMED` for invalid UTF-8, invalid JSON, excessive nesting or an invalid tagged form. */
export function parse(bytes: Uint8Array): unknown {
  return lower(parsePlain(bytes))
}

/** Parses JSON without decoding tagged forms. Throws `ERR_MALFORMED`. */
export function parsePlain(bytes: Uint8Array): unknown {
  if (!isUtf8(bytes)) throw new MeshError('ERR_MALFORMED', 'the text is not valid UTF-8')
  return parseText(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('utf8'))
}

export function parseText(text: string): unknown {
  const value = parseAny(text)
  const names = escapedNames(text)
  return names.length === 0 ? value : parseEscapedNames(text, names)
}

function parseAny(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch (cause) {
    throw new MeshError('ERR_MALFORMED', 'the text is not valid JSON', { cause })
  }
}

export function utf8(text: string): Uint8Array {
  const bytes = Buffer.from(text, 'utf8')
  return new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length)
}
