import { fromCloudEvent, toCloudEvent, toContext } from '../envelope/cloudevents.ts'
import type { DecodeLimit } from '../envelope/decoded-size/check.ts'
import { parsePlain } from '../envelope/json/json.ts'
import { isoTime } from '../envelope/message/iso-time.ts'
import type { Message } from '../envelope/message/message.ts'
import { checkAttributes } from '../envelope/message/validate.ts'
import { MeshError } from '../errors.ts'
import { jsonAsUtf8 } from './charsets.ts'
import { MAX_BATCH_EVENTS, MAX_HEADER_BYTES, Media } from './constants.ts'
import { contentTypeOf, fromContent, toContent } from './content.ts'
import { fromHeaderValue, toHeaderValue } from './header-values.ts'

/** Converts messages to and from the CloudEvents HTTP binding, version 1.0. */

/** Names in lower case. */
export type Headers = Readonly<Record<string, string | string[] | undefined>>

/** The CloudEvents content mode. */
export type Mode = 'binary' | 'structured' | 'batch'

export interface EventContent {
  headers: Record<string, string>
  body: Uint8Array | string
}

export function modeOf(headers: Headers): Mode {
  const type = headers['content-type']
  if (typeof type !== 'string' || type === Media.json || !/^application\/cloudevents/i.test(type)) return 'binary'
  return /^application\/cloudevents-batch/i.test(type) ? 'batch' : 'structured'
}

/**
 * Parses the messages in an HTTP body and its headers. Their data shares memory with `body`. Throws
 * `ERR_INVALID_MESSAGE` or `ERR_MALFORMED` for an invalid event, `ERR_UNSUPPORTED` for a non-JSON event format,
 * `ERR_LIMIT` above 1,000 events, and `ERR_MESSAGE_TOO_LARGE` above 16,384 characters of attributes or
 * above `limit`, which applies to a batch as a whole.
 *
 * @param now wall-clock ms, for events without a time
 */
export function fromHttp(headers: Headers, body: Uint8Array, now: number, limit?: DecodeLimit): Message[] {
  const mode = modeOf(headers)
  if (mode === 'binary') return [fromBinary(headers, body, now, limit)]
  const type = headers['content-type'] as string
  if (!/^[^;]+\+json\s*(?:;|$)/i.test(type))
    throw new MeshError(
      'ERR_UNSUPPORTED',
      `The event format ${type} is not supported. Use application/cloudevents+json.`
    )
  const value = parsePlain(jsonAsUtf8(body), limit)
  if (mode === 'structured') return [fromJson(value, now)]
  if (!Array.isArray(value)) throw new MeshError('ERR_MALFORMED', 'a batch must be an array of events')
  if (value.length > MAX_BATCH_EVENTS) {
    throw new MeshError('ERR_LIMIT', `a batch of ${value.length} events exceeds the limit of ${MAX_BATCH_EVENTS}`)
  }
  return value.map((event) => fromJson(event, now))
}

/** Attributes are cached downstream, so they have the same size limit in JSON as in headers. */
function fromJson(event: unknown, now: number): Message {
  const message = fromCloudEvent(event as object, now)
  let length = 0
  for (const [name, value] of Object.entries(event as object)) {
    if (typeof value === 'string' && name !== 'data' && name !== 'data_base64') length += name.length + value.length
  }
  if (length <= MAX_HEADER_BYTES) return message
  throw new MeshError(
    'ERR_MESSAGE_TOO_LARGE',
    `event attributes have ${length} characters; the limit is ${MAX_HEADER_BYTES}`
  )
}

/** Parses a binary-mode event of any media type. */
export function fromBinary(headers: Headers, body: Uint8Array, now: number, limit?: DecodeLimit): Message {
  const type = contentTypeOf(headers)
  const plain = plainEvent(headers, type, now)
  if (plain !== undefined) {
    plain.data = fromContent(type, body, undefined, limit)
    return plain
  }
  const event: Record<string, unknown> = {}
  for (const name in headers) {
    const value = headers[name]
    if (name.startsWith('ce-') && typeof value === 'string') event[name.slice(3)] = fromHeaderValue(name, value)
  }
  // Trace headers take precedence over the event's attributes, because proxies update them.
  for (const name of ['traceparent', 'tracestate']) event[name] = headers[name] ?? event[name]
  event['datacontenttype'] = type
  const form = event['phoenixdata']
  delete event['phoenixdata']
  const message = fromCloudEvent(event, now)
  message.data = fromContent(type, body, form, limit)
  return message
}

/** `specversion`, `id`, `source` and `type`. */
const REQUIRED = 4
/** Header values that need neither decoding nor repair. */
const UNESCAPED = /^[\w./:?=&#@+-]+$/
/** The last validated source and media type, cached to skip repeated validation. */
let checked = { source: '', type: undefined as string | undefined }

/** Fast path for events that have only the required attributes, without escapes. Returns undefined for other events. */
function plainEvent(headers: Headers, datacontenttype: string | undefined, now: number): Message | undefined {
  const { 'ce-specversion': specversion, 'ce-id': id, 'ce-source': source, 'ce-type': type } = headers
  if (specversion !== '1.0' || !isPlain(id) || !isPlain(source) || !isPlain(type)) return undefined
  if (headers['traceparent'] !== undefined) return undefined
  let attributes = 0
  for (const name in headers) if (name.charCodeAt(0) === 0x63 && name.startsWith('ce-')) attributes++
  if (attributes !== REQUIRED) return undefined
  const time = isoTime(now)
  const event = { specversion, id, source, type, time, datacontenttype, data: undefined } as const
  if (checked.source !== source || checked.type !== datacontenttype) {
    checkAttributes(event)
    checked = { source, type: datacontenttype }
  }
  return event as Message
}

function isPlain(value: string | string[] | undefined): value is string {
  return typeof value === 'string' && UNESCAPED.test(value)
}

/** Throws `ERR_INVALID_MESSAGE`, `ERR_UNREPRESENTABLE`. */
export function toHttp(message: Message, mode: 'binary' | 'structured'): EventContent {
  if (mode === 'structured') {
    return { headers: { 'content-type': Media.event }, body: JSON.stringify(toCloudEvent(message)) }
  }
  const { datacontenttype, traceparent, tracestate, ...attributes } = toContext(message)
  const { type, body, form } = toContent(message.data, datacontenttype as string | undefined)
  const headers: Record<string, string> = {}
  for (const name in attributes) headers[`ce-${name}`] = toHeaderValue(String(attributes[name]))
  if (type !== undefined) headers['content-type'] = type
  if (form !== undefined) headers['ce-phoenixdata'] = form
  if (traceparent !== undefined) headers['traceparent'] = String(traceparent)
  if (tracestate !== undefined) headers['tracestate'] = String(tracestate)
  return { headers, body }
}

/**
 * Encodes a reply as an HTTP response, without routing attributes. Set `traced` to continue the request's trace. Throws
 * `ERR_UNREPRESENTABLE`.
 */
export function replyToHttp(reply: Message, traced: boolean): EventContent {
  const { subject, datacontenttype, dataschema, extensions } = reply
  const { type, body, form } = toContent(reply.data, datacontenttype)
  const headers: Record<string, string> = {
    'ce-specversion': '1.0',
    'ce-id': toHeaderValue(reply.id),
    'ce-source': toHeaderValue(reply.source),
    'ce-type': toHeaderValue(reply.type),
    'ce-time': reply.time
  }
  if (subject !== undefined) headers['ce-subject'] = toHeaderValue(subject)
  if (dataschema !== undefined) headers['ce-dataschema'] = toHeaderValue(dataschema)
  for (const name in extensions) headers[`ce-${name}`] = toHeaderValue(String(extensions[name]))
  if (type !== undefined) headers['content-type'] = type
  if (form !== undefined) headers['ce-phoenixdata'] = form
  if (traced) Object.assign(headers, reply.trace)
  return { headers, body }
}
