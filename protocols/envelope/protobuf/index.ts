/** Protobuf encoding of message data and of whole messages. */

import { copyFrom } from '../bytes/copy.ts'
import type { Message } from '../message/message.ts'
import { BackwardWriter } from './backward-writer.ts'
import { readEvent } from './event-reader.ts'
import { writeEvent } from './event-writer.ts'
import { writeValue } from './value-writer.ts'

export { decodeValue } from './value-reader.ts'

/** The shared writer. Undefined while in use, because a getter may call the encoder re-entrantly. */
let idle: BackwardWriter | undefined = new BackwardWriter()

/** Encodes a `Value` of value.proto into bytes that the caller owns. Throws `ERR_UNREPRESENTABLE`. */
export function encodeValue(value: unknown): Uint8Array {
  return encodeWith(writeValue, value)
}

/** Encodes a message as a CloudEvent of cloudevents.proto. Throws `ERR_UNREPRESENTABLE` or `ERR_INVALID_MESSAGE`. */
export function encodeEvent(message: Message): Uint8Array {
  return encodeWith(writeEvent, message)
}

function encodeWith<T>(write: (out: BackwardWriter, value: T) => void, value: T): Uint8Array {
  const out = idle ?? new BackwardWriter()
  idle = undefined
  try {
    write(out, value)
    return out.take()
  } finally {
    out.clear()
    idle = out
  }
}

/**
 * Decodes exactly one message, which shares no memory with `bytes`. Throws `ERR_MALFORMED` or `ERR_INVALID_MESSAGE`.
 */
export function decodeEvent(bytes: Uint8Array): Message {
  return readEvent(copyFrom(bytes, 0), Date.now())
}
