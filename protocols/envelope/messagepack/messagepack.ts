import { Packr, Unpackr } from 'msgpackr'
import { MeshError } from '../../errors.ts'
import { checkControl } from '../decoded-size/check.ts'
import { Kind, survey } from '../values/kinds.ts'
import { plainForm } from '../values/plain-form.ts'
import { lift, lower } from '../values/tags.ts'
import { readPlain } from './messagepack-plain-reader.ts'
import { writePlain, writeTransient } from './messagepack-plain-writer.ts'
import { scan, withWholeMilliseconds } from './messagepack-scan.ts'

/**
 * MessagePack encoding through msgpackr, guarded by `survey` on the way in and `scan` on the way out. Values that
 * msgpackr would alter (-0, a Map, a `__proto__` key) use tagged forms.
 */

const packr = new Packr({ useRecords: false, variableMapSize: true, useBigIntExtension: true, useToJSON: false })
const unpackr = new Unpackr({ useRecords: false, mapsAsObjects: true, int64AsType: 'bigint' })

const REFUSED = Kind.refused | Kind.loneSurrogate
const TAGGED = Kind.map | Kind.set | Kind.minusZero | Kind.tagLike | Kind.protoKey | Kind.typedArray

/** Converts a value to a form that msgpackr preserves. Throws `ERR_UNREPRESENTABLE`. */
function prepare(value: unknown, root: string | undefined, useToJson = true): unknown {
  const kinds = survey(value)
  if (kinds & REFUSED) return prepare(plainForm(value, REFUSED, 'MessagePack', root, useToJson), root, useToJson)
  return kinds & TAGGED ? lift(value, TAGGED) : value
}

/** Encodes a value into bytes that the caller owns. Throws `ERR_UNREPRESENTABLE` with a path that starts at `root`. */
export function pack(value: unknown, root?: string, useToJson = true): Uint8Array {
  return writePlain(value) ?? packAny(value, root, useToJson)
}

/** Like `pack`, but the next call may overwrite the result. */
export function packTransient(value: unknown): Uint8Array {
  return writeTransient(value) ?? packAny(value, undefined, true)
}

function packAny(value: unknown, root: string | undefined, useToJson: boolean): Uint8Array {
  const bytes = packr.pack(prepare(value, root, useToJson))
  return new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length)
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
  return readPlain(bytes, 0, false, unpackAny)
}

/** Like `unpack` for a protocol's own structure from a peer, whose number of values has a fixed limit. */
export function unpackControl(bytes: Uint8Array): unknown {
  checkControl(bytes, 'messagepack')
  return unpack(bytes)
}

/** Like `unpack` for the bytes from offset `from`, but the result shares no memory with them. */
export function unpackCopy(bytes: Uint8Array, from = 0): unknown {
  return readPlain(bytes, from, true, unpackAny)
}

function unpackAny(bytes: Uint8Array): unknown {
  const tagged = scan(bytes, 0, bytes.length)
  let value: unknown
  try {
    // msgpackr adds a property to its input, so give it a separate view.
    value = unpackr.unpack(withWholeMilliseconds(new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length)))
  } catch (cause) {
    throw new MeshError('ERR_MALFORMED', 'the MessagePack could not be read', { cause })
  }
  return tagged ? lower(value) : value
}
