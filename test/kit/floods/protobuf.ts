import { writeVarint } from '../../../protocols/envelope/bytes/varint.ts'

export function field(number: number, bytes: Uint8Array): Uint8Array {
  return Buffer.concat([Buffer.of((number << 3) | 2), behindLength(bytes)])
}

export function behindLength(bytes: Uint8Array): Uint8Array {
  const length = Buffer.alloc(5)
  return Buffer.concat([length.subarray(0, writeVarint(length, 0, bytes.length)), bytes])
}
