/** Fields that the codecs of replicated jobs share. */

import type { ByteReader, ByteWriter } from '../envelope/bytes.ts'
import { DataCode } from '../envelope/outgoing.ts'
import { EMPTY, isCount } from '../paged-groups/fields.ts'
import type { Value } from './messages.ts'

export const NO_VALUE: Value = { code: DataCode.none, data: EMPTY }

export function isPortable(value: unknown): boolean {
  const [key, lease, ...rest] = Array.isArray(value) ? value : []
  return typeof key === 'string' && key.length <= 64 && isCount(lease) && rest.length === 0
}

export function writeValue(out: ByteWriter, { code, data }: Value): void {
  out.number(code)
  if (code !== DataCode.none) out.bytes(data)
}

export function readCode(input: ByteReader): number {
  return input.number(DataCode.messagepack)
}

/** Returns a view of the data that follows `code`. */
export function readDataOf(input: ByteReader, code: number): Uint8Array {
  return code === DataCode.none ? EMPTY : input.bytes(input.left)
}

export function readValue(input: ByteReader): Value {
  const code = readCode(input)
  return code === DataCode.none ? NO_VALUE : { code, data: readDataOf(input, code) }
}
