/** The subset of Protocol Buffers that AutoNAT, DCUtR and Identify need: varint, fixed64 and bytes. */

import { type Reader, reader, writer } from 'protons-runtime'
import { MeshError } from '../../../protocols/errors.ts'

export type Field = readonly [number: number, value: number | bigint | Uint8Array]

const VARINT = 0
const FIXED = 1
const BYTES = 2

/** A bigint is written as fixed64, a number as varint. */
export function encodeFields(fields: readonly Field[]): Uint8Array {
  const out = writer()
  for (const [number, value] of fields) {
    if (value instanceof Uint8Array) out.uint64Number(number * 8 + BYTES).bytes(value)
    else if (typeof value === 'number') out.uint64Number(number * 8 + VARINT).uint64(BigInt(value))
    else out.uint64Number(number * 8 + FIXED).fixed64(value)
  }
  return out.finish()
}

/** All fields in their order, unknown ones included. Throws `ERR_MALFORMED`. */
export function decodeFields(bytes: Uint8Array): Field[] {
  const input = reader(bytes)
  const fields: Field[] = []
  try {
    while (input.pos < input.len) fields.push(readField(input))
  } catch (cause) {
    throw new MeshError('ERR_MALFORMED', `Invalid Protobuf message: ${(cause as Error).message}`, { cause })
  }
  return fields
}

/** A value beyond the safe integers becomes the largest of them. */
function readVarint(input: Reader): number {
  const value = Number(input.uint64())
  // The library does not check the fourth byte of a varint at the end of the input.
  if (!(input.buf[input.pos - 1]! < 0x80)) throw new RangeError('truncated field')
  return Math.min(value, Number.MAX_SAFE_INTEGER)
}

function readField(input: Reader): Field {
  const key = readVarint(input)
  if (key > 0xffff_ffff) throw new RangeError('field number out of range')
  const number = key >>> 3
  const type = key & 7
  if (type === VARINT) return [number, readVarint(input)]
  // The library reads a fixed64 as signed.
  if (type === FIXED) return [number, BigInt.asUintN(64, input.fixed64())]
  if (type === BYTES) return [number, input.bytes()]
  throw new RangeError(`unsupported wire type ${type}`)
}
