/** Interprets the data code of a header, which names the payload's format and compression. */

import { copyFrom } from '../bytes/copy.ts'
import { type DataFormat, decodeData } from '../data.ts'
import { checkData, type DecodeLimit, mayExceed } from '../decoded-size/check.ts'
import { Tag } from '../erlang-term/constants.ts'
import type { Compression } from '../message/message.ts'
import { unpackCopy } from '../messagepack/messagepack.ts'
import { inflate } from './compression.ts'
import { CompressionCode, DataCode } from './outgoing.ts'

/** Indexed by `DataCode`. */
const FORMATS: readonly DataFormat[] = ['none', 'bytes', 'messagepack', 'json', 'protobuf', 'erlang-term']

const COMPRESSIONS = new Map<number, Compression>(
  Object.entries(CompressionCode).map(([name, code]) => [code, name as Compression])
)

const FORMAT = 0x0f

export function isCompressed(code: number): boolean {
  return code > FORMAT
}

export function isCode(code: number): boolean {
  return (code & FORMAT) < FORMATS.length && (code <= FORMAT || COMPRESSIONS.has(code & ~FORMAT))
}

/** Requires `isCompressed(code)`. */
export function compressionOf(code: number): Compression {
  return COMPRESSIONS.get(code & ~FORMAT)!
}

export function formatOf(code: number): DataFormat {
  return FORMATS[code & FORMAT]!
}

/** Decompresses if necessary, then calls `decodeData`. Throws `ERR_MALFORMED` or `ERR_MESSAGE_TOO_LARGE`. */
export function readData(bytes: Uint8Array, code: number): unknown {
  if (code > FORMAT) return decodeData(inflate(bytes, compressionOf(code)), FORMATS[code & FORMAT]!)
  return decodeData(bytes, FORMATS[code]!)
}

/** Like `readData` for the bytes from offset `from`, but the result shares no memory with them. */
export function readDataCopy(bytes: Uint8Array, from: number, code: number): unknown {
  return code === DataCode.messagepack ? unpackCopy(bytes, from) : readData(copyFrom(bytes, from), code)
}

/** Whether the bytes from offset `from` need a scan. Compressed data always does, since its length proves nothing. */
export function needsCheck(bytes: Uint8Array, from: number, code: number, limit: DecodeLimit): boolean {
  if (code <= DataCode.bytes) return false
  if (code > FORMAT) return (code & FORMAT) > DataCode.bytes
  return (
    mayExceed(bytes.length - from, limit) || (code === DataCode['erlang-term'] && bytes[from + 1] === Tag.compressed)
  )
}

/** Decompresses if necessary, then calls `checkData`. Returns the uncompressed bytes and the estimate. */
export function checkPayload(bytes: Uint8Array, code: number, limit: DecodeLimit): { plain: Uint8Array; size: number } {
  const plain = code > FORMAT ? inflate(bytes, compressionOf(code)) : bytes
  return { plain, size: checkData(plain, formatOf(code), limit) }
}

/** Like `readData` for data from outside the node. Throws `ERR_MESSAGE_TOO_LARGE` above `limit`. */
export function readDataWithin(bytes: Uint8Array, code: number, limit: DecodeLimit): unknown {
  return decodeData(checkPayload(bytes, code, limit).plain, formatOf(code))
}
