/** The subset of Protocol Buffers that AutoNAT and DCUtR need: varint, fixed64 and bytes. */

import { varint } from 'multiformats'
import { MeshError } from '../../../protocols/errors.ts'

export type Field = readonly [number: number, value: number | bigint | Uint8Array]

const VARINT = 0
const FIXED = 1
const BYTES = 2

/** A bigint is written as fixed64, a number as varint. */
export function encodeFields(fields: readonly Field[]): Uint8Array {
  const parts = fields.flatMap(([number, value]) => {
    if (value instanceof Uint8Array) return [int(number * 8 + BYTES), int(value.length), value]
    if (typeof value === 'number') return [int(number * 8 + VARINT), int(value)]
    const fixed = Buffer.alloc(8)
    fixed.writeBigUInt64LE(value)
    return [int(number * 8 + FIXED), fixed]
  })
  return Buffer.concat(parts)
}

/** All fields in their order, unknown ones included. Throws `ERR_MALFORMED`. */
export function decodeFields(bytes: Uint8Array): Field[] {
  const fields: Field[] = []
  const whole = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)
  let at = 0
  const next = (): number => {
    const [value, length] = varint.decode(whole, at)
    at += length
    return value
  }
  const take = (length: number): Buffer => {
    if (at + length > whole.length) throw new RangeError('truncated field')
    at += length
    return whole.subarray(at - length, at)
  }
  try {
    while (at < whole.length) {
      const key = next()
      if (key > 0xffff_ffff) throw new RangeError('field number out of range')
      const number = key >>> 3
      const type = key & 7
      if (type === VARINT) fields.push([number, next()])
      else if (type === FIXED) fields.push([number, take(8).readBigUInt64LE()])
      else if (type === BYTES) fields.push([number, take(next())])
      else throw new RangeError(`unsupported wire type ${type}`)
    }
  } catch (cause) {
    throw new MeshError('ERR_MALFORMED', `Invalid Protobuf message: ${(cause as Error).message}`, { cause })
  }
  return fields
}

function int(value: number): Uint8Array {
  return varint.encodeTo(value, new Uint8Array(varint.encodingLength(value)))
}
