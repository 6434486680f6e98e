import { decodeData } from '../envelope/data.ts'
import { parse, parsePlain, toReceivedText } from '../envelope/json.ts'
import { isBytes } from '../envelope/kinds.ts'
import { MeshError } from '../errors.ts'
import { Media } from './constants.ts'

/** Message data as an HTTP body: JSON, text or bytes, depending on the media type. */
export interface Content {
  /** Undefined if there is no body. */
  readonly type: string | undefined
  readonly body: Uint8Array | string
  /** True if the JSON contains tagged forms for non-JSON values. */
  readonly tagged: boolean
}

const NOTHING: Content = { type: undefined, body: '', tagged: false }
const JSON_TYPES = /^(?:application|text)\/(?:json|[^;\s]+\+json)\s*(?:;|$)/i
const TEXT_TYPE = /^text\/|^application\/(?:xml|[^;\s]+\+xml)\s*(?:;|$)/i
const CHARSET = /;\s*charset="?([^";\s]+)/i

/** Checks the common type first to avoid the regular expression. */
function isJson(type: string): boolean {
  return type === Media.json || JSON_TYPES.test(type)
}

/** Whether a body of this type is a single value rather than a stream. */
export function isWhole(type: string | undefined): boolean {
  return type === undefined || isJson(type)
}

/** Throws `ERR_UNREPRESENTABLE` with `details.path`. */
export function toContent(data: unknown, type: string | undefined): Content {
  if (data === undefined) return NOTHING
  if (typeof data === 'object' && data !== null && isBytes(data))
    return { type: type ?? Media.bytes, body: data, tagged: false }
  if (typeof data === 'string' && type !== undefined && !isJson(type)) return { type, body: data, tagged: false }
  const { text, tagged } = toReceivedText(data, '$.data')
  const json = type !== undefined && isJson(type) ? type : Media.json
  return { type: json, body: text, tagged }
}

/** Shares its bytes with `body`. Throws `ERR_MALFORMED`. */
export function fromContent(type: string | undefined, body: Uint8Array, tagged: boolean): unknown {
  if (body.length === 0 && (type === undefined || !TEXT_TYPE.test(type))) return undefined
  if (type === undefined) return decodeData(body, 'bytes')
  if (isJson(type)) return tagged ? parse(body) : parsePlain(body)
  return TEXT_TYPE.test(type) ? textOf(body, CHARSET.exec(type)?.[1] ?? 'utf-8') : decodeData(body, 'bytes')
}

function textOf(body: Uint8Array, charset: string): string {
  try {
    return new TextDecoder(charset, { fatal: true }).decode(body)
  } catch (cause) {
    throw new MeshError('ERR_MALFORMED', `the body is not valid ${charset} text`, { cause })
  }
}
