/** Reads a job's notification from an HTTP request, which may be a third party's webhook. */

import type { DecodeLimit } from '../envelope/decoded-size/check.ts'
import { MeshError } from '../errors.ts'
import { decodeBody } from './charsets.ts'
import type { Headers } from './events.ts'
import { fromHeaderValue } from './header-values.ts'
import { decodeEscapes, fieldsOf } from './percent-encoding.ts'
import { FORM, fromPlain, plainTypeOf } from './plain.ts'
import { PARAMETERS, parseQuery } from './query.ts'

/** The limit on a notification's data. A larger form is not worth parsing. */
const MAX_FORM_BYTES = 2 ** 20

/** Webhook senders add query parameters of their own, so unknown ones are ignored. Throws `ERR_USAGE` or `ERR_MALFORMED`. */
export function notificationIdOf(pathAndQuery: string, headers: Headers): string | undefined {
  const name = headers['idempotency-key'] ? 'idempotency-key' : 'webhook-id'
  const { id } = parseQuery(pathAndQuery, PARAMETERS.notify, 'ignore')
  return id ?? (headers[name] ? fromHeaderValue(name, String(headers[name])) : undefined)
}

/**
 * Like `fromPlain`, but a form becomes an object, because the handler does not get the media type and so could not
 * parse the bytes. A repeated field becomes an array.
 */
export function notificationDataOf(headers: Headers, body: Uint8Array, limit?: DecodeLimit): unknown {
  const type = plainTypeOf(headers, body) ?? ''
  const isForm = FORM.test(type) && body.length > 0 && body.length <= MAX_FORM_BYTES
  if (!isForm) return fromPlain(headers, body, limit)
  const text = decodeBody(type, body)
  // `curl -d yes` labels its text as a form.
  if (!text.includes('=')) return text
  const decoded = fieldsOf(text).map(([name, value]) => [decodeField(name), decodeField(value)] as const)
  const fields = [...Map.groupBy(decoded, ([name]) => name)]
  return Object.fromEntries(fields.map(([name, all]) => [name, all[1] ? all.map(([, value]) => value) : all[0]![1]]))
}

function decodeField(encoded: string): string {
  const text = decodeEscapes(encoded)
  if (text !== undefined) return text
  throw new MeshError('ERR_MALFORMED', 'The fields of a form must be percent-encoded UTF-8, as in caf%C3%A9.')
}
