/** Reads a job's notification from an HTTP request, which may be a third party's webhook. */

import type { DecodeLimit } from '../envelope/decoded-size/check.ts'
import type { Headers } from './events.ts'
import { fromHeaderValue } from './header-values.ts'
import { FORM, fromPlain, plainTypeOf } from './plain.ts'
import { PARAMETERS, parseQuery } from './query.ts'

/** The limit on a notification's data. A larger form is not worth parsing. */
const MAX_FORM_BYTES = 2 ** 20

/** Webhook senders add query parameters of their own, so unknown ones are ignored. Throws `ERR_USAGE`. */
export function notificationIdOf(pathAndQuery: string, headers: Headers): string | undefined {
  const header = headers['idempotency-key'] || headers['webhook-id']
  const { id } = parseQuery(pathAndQuery, PARAMETERS.notify, 'ignore')
  return id ?? (header ? fromHeaderValue(String(header)) : undefined)
}

/**
 * Like `fromPlain`, but a form becomes an object, because the handler does not get the media type and so could not
 * parse the bytes. A repeated field becomes an array.
 */
export function notificationDataOf(headers: Headers, body: Uint8Array, limit?: DecodeLimit): unknown {
  const isForm = FORM.test(plainTypeOf(headers, body) ?? '') && body.length > 0 && body.length <= MAX_FORM_BYTES
  if (!isForm) return fromPlain(headers, body, limit)
  const text = new TextDecoder().decode(body)
  // `curl -d yes` labels its text as a form.
  if (!text.includes('=')) return fromPlain({ 'content-type': 'text/plain' }, body, limit)
  const fields = [...Map.groupBy(new URLSearchParams(text), ([name]) => name)]
  return Object.fromEntries(fields.map(([name, all]) => [name, all[1] ? all.map(([, value]) => value) : all[0]![1]]))
}
