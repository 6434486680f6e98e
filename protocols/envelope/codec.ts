/** Encodes and decodes whole messages, including their attributes. */

import { isUint8Array } from 'node:util/types'
import { MeshError } from '../errors.ts'
import { fromCloudEvent, toCloudEvent } from './cloudevents.ts'
import * as erlang from './erlang-term/data.ts'
import { parsePlain, utf8 } from './json/json.ts'
import type { Format, Message } from './message/message.ts'
import { receivedTrace } from './message/trace.ts'
import { attributesOf, invalid, validateMessage } from './message/validate.ts'
import { pack, unpack } from './messagepack/messagepack.ts'
import { decodeEvent, encodeEvent } from './protobuf/index.ts'

/**
 * Encodes a whole message, for example for a file or an HTTP body. Links use the binary header instead.
 *
 * - `'messagepack'`, `'erlang-term'`: a map of the message's attributes
 * - `'json'`: the CloudEvents JSON event format (`application/cloudevents+json`)
 * - `'protobuf'`: the CloudEvents Protobuf format (`application/cloudevents+protobuf`)
 *
 * Throws `ERR_INVALID_MESSAGE` naming the attribute, `ERR_UNREPRESENTABLE` with `details.path` (`$` is the message), or
 * `ERR_UNSUPPORTED` for an unknown format.
 *
 * @example
 * decode(encode(message, 'json'), 'json')      // deepEqual to message
 */
export function encode(message: Message, format: Format): Uint8Array {
  switch (format) {
    case 'messagepack':
      return pack(mapOf(message))
    case 'erlang-term':
      return erlang.pack(mapOf(message))
    case 'json':
      return utf8(JSON.stringify(toCloudEvent(message)))
    case 'protobuf':
      return encodeEvent(message)
    default:
      throw unsupported(format)
  }
}

/**
 * Decodes exactly one message. The result shares no memory with `bytes`. An invalid trace is dropped.
 *
 * Throws `ERR_MALFORMED` if the bytes are not in the format, `ERR_INVALID_MESSAGE` if the decoded value is not a valid
 * message, or `ERR_UNSUPPORTED` for an unknown format.
 */
export function decode(bytes: Uint8Array, format: Format): Message {
  if (!isUint8Array(bytes)) throw new MeshError('ERR_MALFORMED', 'decode() expects a Uint8Array')
  switch (format) {
    case 'messagepack':
      return fromMap(unpack(new Uint8Array(bytes)))
    case 'erlang-term':
      return fromMap(erlang.unpack(new Uint8Array(bytes)))
    case 'json': {
      const event = parsePlain(bytes)
      if (typeof event !== 'object' || event === null || Array.isArray(event)) {
        throw invalid('specversion', 'an event must be an object')
      }
      return fromCloudEvent(event)
    }
    case 'protobuf':
      return decodeEvent(bytes)
    default:
      throw unsupported(format)
  }
}

function mapOf(message: Message): Record<string, unknown> {
  const attributes = attributesOf(message)
  validateMessage(attributes)
  if (attributes['data'] === undefined) delete attributes['data']
  return attributes
}

function fromMap(value: unknown): Message {
  if (typeof value !== 'object' || value === null) throw invalid('specversion', 'a message must be a map')
  const message = value as Record<string, unknown> & { trace?: { traceparent?: unknown; tracestate?: unknown } | null }
  if (!('data' in message)) message['data'] = undefined
  if ('trace' in message) {
    const trace = receivedTrace(message.trace?.traceparent, message.trace?.tracestate)
    if (trace === undefined) delete message['trace']
    else message['trace'] = trace
  }
  return validateMessage(message)
}

function unsupported(format: string): MeshError {
  return new MeshError(
    'ERR_UNSUPPORTED',
    `the format ${format} is not supported; use messagepack, json, protobuf or erlang-term`,
    { details: { format } }
  )
}
