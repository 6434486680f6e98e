/** Plain calls: the body is only the data, and the options are in the query string. */

import type { DecodeLimit } from '../envelope/decoded-size/check.ts'
import { toPlainText } from '../envelope/json/json.ts'
import { isBytes } from '../envelope/values/kinds.ts'
import { Media } from './constants.ts'
import { contentTypeOf, fromContent } from './content.ts'
import { type EventContent, type Headers, modeOf } from './events.ts'

export const FORM: RegExp = /^application\/x-www-form-urlencoded\s*(?=;|$)/i
const JSON_START = Buffer.from('{["')
const JSON_BODY = { 'content-type': Media.json }
const BYTES_BODY = { 'content-type': Media.bytes }

/** A request with any required CloudEvents attribute is an event, so that an incomplete event is an error. */
export function isPlainCall(headers: Headers): boolean {
  const attribute = headers['ce-specversion'] ?? headers['ce-id'] ?? headers['ce-source'] ?? headers['ce-type']
  return attribute === undefined && modeOf(headers) === 'binary'
}

/** `curl -d` and Python's urllib label every body as a form. No form starts with a brace, bracket or quote. */
export function plainTypeOf(headers: Headers, body: Uint8Array): string | undefined {
  const type = contentTypeOf(headers)
  if (type === undefined || type === Media.json || !FORM.test(type)) return type
  return JSON_START.includes(body.find((byte) => byte > 0x20) ?? 0) ? type.replace(FORM, Media.json) : type
}

/** Throws `ERR_MALFORMED`, or `ERR_MESSAGE_TOO_LARGE` above `limit`. */
export function fromPlain(headers: Headers, body: Uint8Array, limit?: DecodeLimit): unknown {
  return fromContent(plainTypeOf(headers, body), body, headers['ce-phoenixdata'], limit)
}

/** Bytes are sent as they are, and any other data as JSON. Throws `ERR_UNREPRESENTABLE`. */
export function toPlain(data: unknown): EventContent {
  if (typeof data === 'object' && data !== null && isBytes(data)) return { headers: BYTES_BODY, body: data }
  return { headers: JSON_BODY, body: toPlainText(data ?? null) }
}
