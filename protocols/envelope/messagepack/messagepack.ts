/** MessagePack for message data and control messages. Values that it lacks, such as -0 or a Map, use tagged forms. */

import { checkControl } from '../decoded-size/check.ts'
import { Kind, refuse, survey } from '../values/kinds.ts'
import { plainForm } from '../values/plain-form.ts'
import { lift } from '../values/tags.ts'
import { readValue } from './reader.ts'
import { writeTransient, writeValue } from './writer.ts'

const REFUSED = Kind.refused | Kind.loneSurrogate
const TAGGED = Kind.map | Kind.set | Kind.minusZero | Kind.tagLike | Kind.protoKey | Kind.typedArray

/** Validates a value, and gives it the tagged forms that it needs. Throws `ERR_UNREPRESENTABLE`. */
function prepare(value: unknown, root: string | undefined, useToJson = true): unknown {
  const kinds = survey(value)
  if (kinds & REFUSED) return prepare(plainForm(value, REFUSED, 'MessagePack', root, useToJson), root, useToJson)
  return kinds & TAGGED ? lift(value, TAGGED) : value
}

/** Encodes a value into bytes that the caller owns. Throws `ERR_UNREPRESENTABLE` with a path that starts at `root`. */
export function pack(value: unknown, root?: string, useToJson = true): Uint8Array {
  return writeValue(value, false) ?? packPrepared(value, root, useToJson)
}

/** Like `pack`, but the next call may overwrite the result. */
export function packTransient(value: unknown): Uint8Array {
  return writeTransient(value) ?? packPrepared(value, undefined, true)
}

function packPrepared(value: unknown, root: string | undefined, useToJson: boolean): Uint8Array {
  return writeValue(prepare(value, root, useToJson), true) ?? refuse(value, REFUSED, 'MessagePack', root)
}

/** Encodes into `target` at offset `at`. Returns the end offset, or -1 if the value does not fit. */
export function packInto(value: unknown, target: Uint8Array, at: number): number {
  const bytes = pack(value)
  if (at + bytes.length > target.length) return -1
  target.set(bytes, at)
  return at + bytes.length
}

/** Decodes exactly one value. Byte arrays in the result are views of `bytes`. Throws `ERR_MALFORMED`. */
export function unpack(bytes: Uint8Array): unknown {
  return readValue(bytes, 0, false)
}

/** Like `unpack` for a protocol's own structure from a peer, whose number of values has a fixed limit. */
export function unpackControl(bytes: Uint8Array): unknown {
  checkControl(bytes, 'messagepack')
  return unpack(bytes)
}

/** Like `unpack` for the bytes from offset `from`, but the result shares no memory with them. */
export function unpackCopy(bytes: Uint8Array, from = 0): unknown {
  return readValue(bytes, from, true)
}
