/** Encodes and decodes a message's data in each supported format. */

import { MeshError } from '../errors.ts'
import * as erlang from './erlang-term/data.ts'
import * as json from './json/json.ts'
import type { DataFormat } from './message/message.ts'
import * as messagepack from './messagepack/messagepack.ts'
import * as protobuf from './protobuf/index.ts'
import { isBytes } from './values/kinds.ts'

export type { DataFormat }

/**
 * Encodes one value. With `'bytes'`, returns the value itself without copying.
 *
 * Throws `ERR_UNREPRESENTABLE` with `details.path`.
 *
 * @example
 * decodeData(encodeData({ at: new Date(), total: 12n }, 'messagepack'), 'messagepack')
 */
export function encodeData(value: unknown, format: DataFormat): Uint8Array {
  switch (format) {
    case 'messagepack':
      return messagepack.pack(value)
    case 'json':
      return json.stringify(value)
    case 'protobuf':
      return protobuf.encodeValue(value)
    case 'erlang-term':
      return erlang.pack(value)
    case 'bytes':
      if (typeof value === 'object' && value !== null && isBytes(value)) return value
      throw notCarried(format, value)
    case 'none':
      if (value === undefined) return NOTHING
      throw notCarried(format, value)
  }
}

/**
 * Encodes into `target` at offset `at` and returns the end offset. Returns -1 if the value does not fit; the caller
 * then retries with more space.
 *
 * Throws `ERR_UNREPRESENTABLE` with `details.path`. After either failure, the bytes from `at` on are unspecified.
 */
export function encodeDataInto(value: unknown, format: DataFormat, target: Uint8Array, at: number): number {
  if (format === 'messagepack') return messagepack.packInto(value, target, at)
  if (format === 'erlang-term') return erlang.packInto(value, target, at)
  const bytes = encodeData(value, format)
  if (at + bytes.length > target.length) return -1
  target.set(bytes, at)
  return at + bytes.length
}

/**
 * Decodes exactly one value. Byte arrays in the result are views of `bytes`, because copying would cost more than
 * decoding. Pass a copy if the buffer will be reused or should not be retained.
 *
 * Throws `ERR_MALFORMED`.
 */
export function decodeData(bytes: Uint8Array, format: DataFormat): unknown {
  switch (format) {
    case 'messagepack':
      return messagepack.unpack(bytes)
    case 'json':
      return json.parse(bytes)
    case 'protobuf':
      return protobuf.decodeValue(bytes)
    case 'erlang-term':
      return erlang.unpack(bytes)
    case 'bytes':
      return Object.getPrototypeOf(bytes) === Uint8Array.prototype
        ? bytes
        : new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length)
    case 'none':
      if (bytes.length > 0) throw new MeshError('ERR_MALFORMED', `expected no data, but found ${bytes.length} bytes`)
      return undefined
  }
}

const NOTHING = new Uint8Array(0)

function notCarried(format: DataFormat, value: unknown): MeshError {
  const message = `the format ${format} carries only ${format === 'bytes' ? 'a Uint8Array' : 'undefined'}, not this ${typeof value} at $`
  return new MeshError('ERR_UNREPRESENTABLE', message, { details: { path: '$', format } })
}
