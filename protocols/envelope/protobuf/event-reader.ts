import { fromContext } from '../cloudevents.ts'
import { parseText } from '../json/json.ts'
import type { ExtensionValue, Message } from '../message/message.ts'
import { base64 } from '../values/tags.ts'
import {
  Attribute,
  Field,
  FOREIGN,
  type Foreign,
  formatTimestamp,
  isJson,
  Pair,
  Timestamp,
  VALUE_TYPE,
  WRITTEN_TIME
} from './event.ts'
import { FieldReader } from './field-reader.ts'
import { decodeValue } from './value-reader.ts'

/**
 * Decodes a Protobuf CloudEvent from any system. Unknown fields are preserved; see `FOREIGN`. The result shares memory
 * with `bytes`. Throws `ERR_MALFORMED` or `ERR_INVALID_MESSAGE`.
 *
 * @param now wall-clock time in ms, used if the event has no time
 */
export function readEvent(bytes: Uint8Array, now: number): Message {
  const given = new Map<string, unknown>()
  const foreign: Foreign = { fields: [], typed: new Map() }
  const fields = new FieldReader(bytes)
  let data: (() => unknown) | undefined
  while (fields.next()) {
    switch (fields.tag) {
      case Field.id:
        given.set('id', fields.text())
        break
      case Field.source:
        given.set('source', fields.text())
        break
      case Field.specversion:
        given.set('specversion', fields.text())
        break
      case Field.type:
        given.set('type', fields.text())
        break
      case Field.attribute:
        readAttribute(fields, given, foreign)
        break
      case Field.binary: {
        const binary = fields.bytes()
        data = () => binary
        break
      }
      case Field.text: {
        const text = fields.text()
        data = () => (isJson(given.get('datacontenttype')) ? parseText(text) : text)
        break
      }
      case Field.proto: {
        const any = fields.message()
        data = () => readAny(any)
        break
      }
      default:
        fields.skip()
        foreign.fields.push(fields.field)
    }
  }
  if (given.has(WRITTEN_TIME)) given.set('time', given.get(WRITTEN_TIME))
  const message = fromContext(given, data?.(), now)
  return foreign.fields.length + foreign.typed.size === 0 ? message : Object.assign(message, { [FOREIGN]: foreign })
}

function readAttribute(fields: FieldReader, given: Map<string, unknown>, foreign: Foreign): void {
  const entry = fields.message()
  let name = ''
  let kind = 0
  let value: ExtensionValue | undefined
  while (entry.next()) {
    if (entry.tag === Pair.key) {
      name = entry.text()
    } else if (entry.tag === Pair.value) {
      const choice = entry.message()
      while (choice.next()) value = readAttributeValue(choice, (kind = choice.tag))
    } else {
      entry.skip()
    }
  }
  // Preserve an attribute of an unknown type.
  if (value === undefined) foreign.fields.push(fields.field)
  else given.set(name, value)
  const typed = kind > Attribute.string && name !== 'time' && name !== 'dataschema'
  if (typed && value !== undefined) foreign.typed.set(name, { value, field: fields.field })
}

/** Reads an attribute as an `ExtensionValue`. Returns undefined for an unknown type. */
function readAttributeValue(choice: FieldReader, kind: number): ExtensionValue | undefined {
  if (TEXTS.includes(kind)) return choice.text()
  if (kind === Attribute.boolean) return choice.boolean()
  if (kind === Attribute.integer) return choice.int64() | 0
  if (kind === Attribute.bytes) return base64(choice.bytes())
  if (kind === Attribute.timestamp) return readTimestamp(choice.message())
  choice.skip()
  return undefined
}

const TEXTS: readonly number[] = [Attribute.string, Attribute.uri, Attribute.uriReference]

function readTimestamp(fields: FieldReader): string {
  let seconds = 0
  let nanos = 0
  while (fields.next()) {
    if (fields.tag === Timestamp.seconds) seconds = fields.int64()
    else if (fields.tag === Timestamp.nanos) nanos = fields.int64()
    else fields.skip()
  }
  return formatTimestamp(seconds, nanos)
}

function readAny(fields: FieldReader): unknown {
  let type = ''
  let value: Uint8Array = new Uint8Array(0)
  while (fields.next()) {
    if (fields.tag === Pair.key) type = fields.text()
    else if (fields.tag === Pair.value) value = fields.bytes()
    else fields.skip()
  }
  return type === VALUE_TYPE ? decodeValue(value) : { '@type': type, value }
}
