import { toContext } from '../cloudevents.ts'
import { toJson } from '../json/json.ts'
import { isoTime } from '../message/iso-time.ts'
import type { ExtensionValue, Message } from '../message/message.ts'
import { isBytes, Kind, refuse } from '../values/kinds.ts'
import type { BackwardWriter } from './backward-writer.ts'
import { Attribute, Field, FOREIGN, type Foreign, isJson, Pair, Timestamp, VALUE_TYPE, WRITTEN_TIME } from './event.ts'
import { writeValue } from './value-writer.ts'

/** Encodes a message as a Protobuf CloudEvent, last field first. */
export function writeEvent(out: BackwardWriter, message: Message): void {
  const context = toContext(message)
  const foreign = (message as { [FOREIGN]?: Foreign })[FOREIGN]
  if (foreign !== undefined) for (const field of foreign.fields.toReversed()) out.raw(field)
  writeData(out, message.data, context['datacontenttype'])
  const names = Object.keys(context)
  for (let i = names.length - 1; i >= 0; i--) {
    const name = names[i]!
    if (!FIELDS.has(name)) writeAttribute(out, name, context[name]!, foreign)
  }
  writeText(out, context['type'] as string, Field.type, 'type')
  writeText(out, context['specversion'] as string, Field.specversion, 'specversion')
  writeText(out, context['source'] as string, Field.source, 'source')
  writeText(out, context['id'] as string, Field.id, 'id')
}

/** Attributes that are fields of the event; all others are in its map. */
const FIELDS = new Set(['id', 'source', 'specversion', 'type'])

function writeAttribute(out: BackwardWriter, name: string, value: ExtensionValue, foreign?: Foreign): void {
  const typed = foreign?.typed.get(name)
  if (typed?.value === value) {
    out.raw(typed.field)
    return
  }
  if (name === 'time' && isoTime(Date.parse(value as string)) !== value) writeAttribute(out, WRITTEN_TIME, value)
  const before = out.length
  if (name === 'time') writeTimestamp(out, value as string)
  else if (typeof value === 'boolean') out.boolean(value, Attribute.boolean)
  else if (typeof value === 'number') out.int64(value, Attribute.integer)
  else writeText(out, value, name === 'dataschema' ? Attribute.uri : Attribute.string, name)
  out.close(before, Pair.value)
  out.text(name, Pair.key)
  out.close(before, Field.attribute)
}

/** Writes the time as a google.protobuf.Timestamp, as CloudEvents requires. */
function writeTimestamp(out: BackwardWriter, time: string): void {
  const before = out.length
  const ms = Date.parse(time)
  const seconds = Math.floor(ms / 1_000)
  const finer = time.length === 24 ? 0 : Number((/\.\d{3}(\d{1,6})/.exec(time)?.[1] ?? '').padEnd(6, '0'))
  const nanos = (ms - 1_000 * seconds) * 1_000_000 + finer
  if (nanos !== 0) out.int64(nanos, Timestamp.nanos)
  if (seconds !== 0) out.int64(seconds, Timestamp.seconds)
  out.close(before, Attribute.timestamp)
}

/** Prefers the forms that every CloudEvents implementation reads: bytes, text, or JSON if the content type says so. */
function writeData(out: BackwardWriter, data: unknown, datacontenttype: unknown): void {
  if (data === undefined) return
  const text = textOf(data, datacontenttype)
  if (text !== undefined) writeText(out, text, Field.text, 'data')
  else if (typeof data === 'object' && data !== null && isBytes(data)) out.bytes(data, Field.binary)
  else writeAny(out, data)
}

function textOf(data: unknown, datacontenttype: unknown): string | undefined {
  if (!isJson(datacontenttype)) return typeof data === 'string' ? data : undefined
  const { value, tagged } = toJson(data, '$.data')
  return tagged ? undefined : JSON.stringify(value)
}

function writeAny(out: BackwardWriter, data: unknown): void {
  const before = out.length
  const any = asAny(data)
  if (any === undefined) {
    writeValue(out, data, '$.data')
    out.close(before, Pair.value)
    out.text(VALUE_TYPE, Pair.key)
  } else {
    if (any.value.length > 0) out.bytes(any.value, Pair.value)
    writeText(out, any['@type'], Pair.key, 'data["@type"]')
  }
  out.close(before, Field.proto)
}

interface Any {
  '@type': string
  value: Uint8Array
}

/** Recognises data in a custom schema: `{ '@type': 'type.googleapis.com/com.example.Order', value: bytes }`. */
function asAny(data: unknown): Any | undefined {
  if (typeof data !== 'object' || data === null || !('@type' in data) || Object.keys(data).length !== 2)
    return undefined
  const { '@type': type, value } = data as Partial<Any>
  if (typeof type !== 'string' || type === '' || type === VALUE_TYPE) return undefined
  return typeof value === 'object' && value !== null && isBytes(value) ? (data as Any) : undefined
}

function writeText(out: BackwardWriter, text: string, tag: number, name: string): void {
  if (!out.text(text, tag)) refuse(text, Kind.loneSurrogate, 'Protobuf', `$.${name}`)
}
