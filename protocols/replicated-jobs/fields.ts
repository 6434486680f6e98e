/** Fields that the codecs of replicated jobs share. */

import type { ByteReader, ByteWriter } from '../envelope/bytes/bytes.ts'
import type { BinaryField } from '../envelope/control/binary-fields.ts'
import { DataCode } from '../envelope/header/outgoing.ts'
import { MAX_TEXT_BYTES } from '../paged-groups/constants.ts'
import { EMPTY } from '../paged-groups/fields.ts'

/** Encoded data and its `DataCode`: none, bytes or MessagePack. */
export interface Value {
  readonly code: number
  readonly data: Uint8Array
}

export const NO_VALUE: Value = { code: DataCode.none, data: EMPTY }

export const VALUE: BinaryField<Value> = { read: readValue, write: writeValue }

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

/**
 * Reads a field that is often the same as the time before, such as the step of a part, and then returns the same value.
 * An instance serves one input. The field's own bytes must say where it ends.
 */
export class Repeating<T> {
  readonly #read: (input: ByteReader) => T
  #from = 0
  #to = 0
  #value: T | undefined

  constructor(read: (input: ByteReader) => T) {
    this.#read = read
  }

  read(input: ByteReader): T {
    if (this.#to > 0 && input.skipCopy(this.#from, this.#to)) return this.#value!
    this.#from = input.position
    this.#value = this.#read(input)
    this.#to = input.position
    return this.#value
  }
}

export function readText(input: ByteReader): string {
  return input.text(MAX_TEXT_BYTES)
}
