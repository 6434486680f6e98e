import { isUtf8 } from 'node:buffer'
import { decodeData } from '../envelope/data.ts'
import type { DecodeLimit } from '../envelope/decoded-size/check.ts'
import { parse, parsePlain, toReceivedText } from '../envelope/json/json.ts'
import { isBytes } from '../envelope/values/kinds.ts'
import { MeshError } from '../errors.ts'
import { decodeBody, jsonAsUtf8, labelledUtf8 } from './charsets.ts'
import { Media } from './constants.ts'

/** Message data as an HTTP body: JSON, text or bytes, depending on the media type. */
export interface Content {
  /** Undefined if there is no body. */
  readonly type: string | undefined
  readonly body: Uint8Array | string
  /** The `phoenixdata` attribute: set if the media type alone would not restore the data. */
  readonly form: 'tagged' | 'text' | 'bytes' | undefined
}

const NOTHING: Content = { type: undefined, body: '', form: undefined }
const JSON_TYPES = /^(?:application|text)\/(?:json|[^;\s]+\+json)\s*(?:;|$)/i
const TEXT_TYPE = /^text\/|^application\/(?:xml|[^;\s]+\+xml)\s*(?:;|$)/i

/** Checks the common type first to avoid the regular expression. */
function isJson(type: string): boolean {
  return type === Media.json || JSON_TYPES.test(type)
}

/** Whether a body of this type is a single value rather than a stream. */
export function isWhole(type: string | undefined): boolean {
  return type === undefined || isJson(type)
}

/**
 * The Content-Type as CloudEvents requires it. Empty parameters, which HTTP allows (RFC 9110 §5.6.6), are removed, and
 * values such as the multipart boundary `--=_a/b` get their missing quotes.
 */
export function contentTypeOf(headers: Readonly<Record<string, unknown>>): string | undefined {
  const type = headers['content-type'] as string | undefined
  if (!type?.includes(';')) return type || undefined
  return type
    .replace(/("[^"]*")|;[ \t]*(?=;|$)/g, '$1')
    .trimEnd()
    .replace(/"[^"]*"|=([^";\s]+)/g, (whole, value = '') => (/[=/:?]/.test(value) ? `="${value}"` : whole))
}

/** Text is always sent as UTF-8. Throws `ERR_UNREPRESENTABLE` with `details.path`. */
export function toContent(data: unknown, type: string | undefined): Content {
  if (data === undefined) return NOTHING
  if (typeof data === 'object' && data !== null && isBytes(data)) {
    const isAmbiguous = data.length === 0 || (type !== undefined && (isJson(type) || TEXT_TYPE.test(type)))
    return { type: type ?? Media.bytes, body: data, form: isAmbiguous ? 'bytes' : undefined }
  }
  if (typeof data === 'string' && type !== undefined && !isJson(type)) {
    const isAmbiguous = !TEXT_TYPE.test(type) || data.startsWith('\ufeff')
    return { type: labelledUtf8(type, data), body: data, form: isAmbiguous ? 'text' : undefined }
  }
  const { text, tagged } = toReceivedText(data, '$.data')
  // JSON needs no label, so only a wrong one is replaced.
  const json = type !== undefined && isJson(type) ? labelledUtf8(type, '') : Media.json
  return { type: json, body: text, form: tagged ? 'tagged' : undefined }
}

/**
 * `form` is the `phoenixdata` attribute. The result shares its bytes with `body`. Throws `ERR_MALFORMED`, or
 * `ERR_MESSAGE_TOO_LARGE` above `limit`.
 */
export function fromContent(type: string | undefined, body: Uint8Array, form?: unknown, limit?: DecodeLimit): unknown {
  if (form === 'bytes') return decodeData(body, 'bytes')
  if (form === 'text') return exactText(body)
  if (body.length === 0 && (type === undefined || !TEXT_TYPE.test(type))) return undefined
  if (type === undefined) return decodeData(body, 'bytes')
  if (isJson(type)) return form === 'tagged' ? parse(body, limit) : parsePlain(jsonAsUtf8(body), limit)
  return TEXT_TYPE.test(type) ? decodeBody(type, body) : decodeData(body, 'bytes')
}

/** Reads what `toContent` has written, where a leading U+FEFF belongs to the text. */
function exactText(body: Uint8Array): string {
  if (isUtf8(body)) return Buffer.from(body).toString()
  throw new MeshError('ERR_MALFORMED', 'With "ce-phoenixdata: text", the body must be UTF-8.')
}
