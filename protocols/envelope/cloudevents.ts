/** Converts between messages and CloudEvents in the JSON event format. */

import { isDate, isUint8Array } from 'node:util/types'
import { MeshError } from '../errors.ts'
import { isAnyBytes } from './bytes/realm.ts'
import { parseText, toJson, toText } from './json/json.ts'
import type { ExtensionValue, Message } from './message/message.ts'
import { isExtensionName } from './message/syntax.ts'
import { receivedTrace } from './message/trace.ts'
import { attributesOf, invalid, RESERVED_NAMES, validateMessage } from './message/validate.ts'
import { repairVendorEvent } from './message/vendor-events.ts'
import { base64, checkDepth, fromBase64, lower } from './values/tags.ts'

/**
 * A CloudEvents 1.0 event in JSON form. Attributes and extensions are top-level properties, beside `data` (a JSON
 * value) or `data_base64`. It can be passed directly to `new CloudEvent(event, true)` or `JSON.stringify`.
 */
export interface CloudEventShape {
  specversion: string
  id: string
  source: string
  type: string
  subject?: string
  time?: string
  datacontenttype?: string
  dataschema?: string
  data?: unknown
  data_base64?: string
  [extension: string]: unknown
}

/** CloudEvents attributes that have the same name in a message. */
const CORE = ['specversion', 'id', 'source', 'type', 'subject', 'time', 'datacontenttype', 'dataschema'] as const

/** Structured attributes are encoded as JSON strings, because CloudEvents extensions must be scalars. */
const STRUCTURED = {
  causality: 'phoenixcausality',
  guarantee: 'phoenixdelivery',
  routing: 'phoenixrouting',
  security: 'phoenixsecurity',
  qos: 'phoenixqos'
} as const
const NAMES = Object.keys(STRUCTURED) as (keyof typeof STRUCTURED)[]

/** Marks `data` that contains tagged forms, so that another system's `$set` key is not mistaken for a tag. */
const TAGGED = 'tagged'

/**
 * Converts a message to a CloudEvent.
 *
 * Throws `ERR_INVALID_MESSAGE` naming the attribute, or `ERR_UNREPRESENTABLE` with `details.path` (`$` is the message).
 *
 * @example
 * new CloudEvent(toCloudEvent(message), true)      // of the package `cloudevents`
 */
export function toCloudEvent(message: Message): CloudEventShape {
  return { ...toContext(message), ...dataOf(message.data) } as CloudEventShape
}

/** Returns the CloudEvents context attributes of a message. Throws `ERR_INVALID_MESSAGE` or `ERR_UNREPRESENTABLE`. */
export function toContext(message: Message): Record<string, ExtensionValue> {
  const attributes = attributesOf(message)
  validateMessage(attributes)
  const event: Record<string, unknown> = {}
  for (const name of CORE) if (attributes[name] !== undefined) event[name] = attributes[name]
  for (const name of NAMES) {
    if (attributes[name] !== undefined) event[STRUCTURED[name]] = toText(attributes[name], `$.${name}`)
  }
  return Object.assign(event, attributes['trace'], attributes['extensions']) as Record<string, ExtensionValue>
}

function dataOf(data: unknown): Record<string, unknown> {
  if (data === undefined) return {}
  if (isAnyBytes(data)) return { data_base64: base64(data) }
  const { value, tagged } = toJson(data, '$.data')
  return tagged ? { data: value, phoenixdata: TAGGED } : { data: value }
}

/**
 * Converts a CloudEvent from any system, including an instance of the SDK's class, to a message. Unknown extensions are
 * kept in `extensions`, and an invalid trace is dropped.
 *
 * Throws `ERR_INVALID_MESSAGE` naming the attribute.
 *
 * @param now wall-clock time in ms, used if the event has no `time`. Default: the system clock
 */
export function fromCloudEvent(event: CloudEventShape | object, now: number = Date.now()): Message {
  if (typeof event !== 'object' || event === null) throw invalid('specversion', 'an event must be an object')
  const given = new Map(Object.entries(event).filter(([, value]) => value !== undefined))
  repairVendorEvent(given)
  return fromContext(given, readData(given), now)
}

/** Builds a message from context attributes and decoded data. Throws `ERR_INVALID_MESSAGE`. */
export function fromContext(given: ReadonlyMap<string, unknown>, data: unknown, now: number): Message {
  const message: Record<string, unknown> = {}
  for (const name of CORE) if (present(given, name)) message[name] = given.get(name)
  message['time'] ??= new Date(now).toISOString()
  message['data'] = data
  const trace = receivedTrace(given.get('traceparent'), given.get('tracestate'))
  if (trace !== undefined) message['trace'] = trace
  for (const name of NAMES) {
    if (present(given, STRUCTURED[name])) message[name] = readStructured(STRUCTURED[name], given.get(STRUCTURED[name]))
  }
  const extensions = readExtensions(given)
  if (extensions !== undefined) message['extensions'] = extensions
  return validateMessage(message)
}

/** A null attribute counts as absent (CloudEvents JSON format §2.2). */
function present(given: ReadonlyMap<string, unknown>, name: string): boolean {
  return given.get(name) !== undefined && given.get(name) !== null
}

function readData(given: ReadonlyMap<string, unknown>): unknown {
  const encoded = given.get('data_base64')
  const data = given.get('data')
  if (encoded === undefined || encoded === null) {
    if (given.get('phoenixdata') === TAGGED) return readTagged('phoenixdata', () => lower(structuredClone(data)))
    readTagged('data', () => checkDepth(data))
    return data
  }
  // The SDK keeps the decoded bytes in `data` as well, as a 32-bit array if it parsed them from JSON.
  if (data !== undefined && !ArrayBuffer.isView(data))
    throw invalid('data_base64', 'an event cannot have both data and data_base64')
  const bytes = typeof encoded === 'string' ? fromBase64(encoded) : undefined
  if (bytes === undefined) throw invalid('data_base64', 'data_base64 is not valid base64 (RFC 4648)')
  return bytes
}

function readStructured(name: string, value: unknown): unknown {
  if (typeof value !== 'string') throw invalid(name, `${name} must be a string`)
  const known = repeated.get(name)
  if (known?.text === value) return { ...known.members }
  const read = readTagged(name, () => lower(parseText(value)))
  if (REPEATED.includes(name) && value.length < 1_024 && isFlat(read))
    repeated.set(name, { text: value, members: { ...read } })
  return read
}

/** Attributes that consecutive messages usually share. The last parsed value of each is cached. */
const REPEATED: readonly string[] = [STRUCTURED.guarantee, STRUCTURED.routing, STRUCTURED.qos]
const repeated = new Map<string, { text: string; members: object }>()

function isFlat(value: unknown): value is object {
  if (typeof value !== 'object' || value === null || Object.getPrototypeOf(value) !== Object.prototype) return false
  return Object.keys(value).length < 16 && Object.values(value).every((member) => typeof member !== 'object')
}

function readTagged(name: string, read: () => unknown): unknown {
  try {
    return read()
  } catch (cause) {
    const problem = cause instanceof Error ? cause.message : String(cause)
    throw new MeshError('ERR_INVALID_MESSAGE', `invalid message: ${name}: ${problem}`, {
      cause,
      details: { attribute: name }
    })
  }
}

function readExtensions(given: ReadonlyMap<string, unknown>): Record<string, ExtensionValue> | undefined {
  const extensions: [string, ExtensionValue][] = []
  for (const [name, value] of given) {
    if (value === null || name === 'data_base64' || RESERVED_NAMES.has(name)) continue
    if (!isExtensionName(name)) throw invalid(name, `the attribute name ${name} may contain only a-z and 0-9`)
    extensions.push([name, canonical(value) as ExtensionValue])
  }
  if (given.has('schemaurl')) throw invalid('schemaurl', 'schemaurl belongs to CloudEvents 0.3')
  return extensions.length === 0 ? undefined : Object.fromEntries(extensions)
}

/** Converts the SDK's Date and binary values to their canonical strings (CloudEvents §3.1.1). */
function canonical(value: unknown): unknown {
  if (isDate(value) && !Number.isNaN(value.getTime())) return value.toISOString()
  return isUint8Array(value) ? base64(value) : value
}
