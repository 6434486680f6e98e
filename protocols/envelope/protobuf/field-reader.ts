import { type Reader, reader } from 'protons-runtime'
import { malformed, readText } from './text.ts'

/**
 * Iterates over the fields of a Protobuf message, known or unknown, in any order. Call `next`, then read or skip the
 * value. The library reads the varints. This class adds the bounds of nested messages and strict UTF-8, and refuses groups.
 */
export class FieldReader {
  /** Number and wire type of the field. */
  tag = 0
  readonly #input: Reader
  readonly #limit: number
  /** Start offset of the current field. */
  #from = 0

  constructor(bytes: Uint8Array, at = 0, limit: number = bytes.length) {
    this.#input = reader(bytes)
    this.#input.pos = at
    this.#limit = limit
  }

  /** Advances to the next field. Returns false at the end. */
  next(): boolean {
    if (this.#input.pos >= this.#limit) return false
    this.#from = this.#input.pos
    this.tag = this.int64()
    return true
  }

  boolean(): boolean {
    return this.int64() !== 0
  }

  /** Numbers beyond 2⁵³ lose precision. */
  int64(): number {
    let value: number
    try {
      value = this.#input.int64Number()
    } catch {
      throw malformed('an unterminated varint')
    }
    // The library does not check the fourth byte of a varint at the end of the input.
    const { buf, pos } = this.#input
    if (pos > this.#limit || buf[pos - 1]! >= 0x80) throw malformed('a truncated field')
    return value
  }

  text(): string {
    return readText(this.#input.buf, this.#pass(this.int64()), this.#input.pos)
  }

  /** Returns a view, not a copy. */
  bytes(): Uint8Array {
    return this.#input.buf.subarray(this.#pass(this.int64()), this.#input.pos)
  }

  message(): FieldReader {
    return new FieldReader(this.#input.buf, this.#pass(this.int64()), this.#input.pos)
  }

  skip(): void {
    const type = this.tag & 7
    if (type === 0) this.int64()
    else if (type === 1) this.#pass(8)
    else if (type === 2) this.#pass(this.int64())
    else if (type === 5) this.#pass(4)
    else throw malformed(`a field of the wire type ${type}`)
  }

  /** A view of the whole current field. Valid after its value has been read. */
  get field(): Uint8Array {
    return this.#input.buf.subarray(this.#from, this.#input.pos)
  }

  /** Moves past `length` bytes, and returns the offset of the first. */
  #pass(length: number): number {
    const from = this.#input.pos
    if (length < 0 || from + length > this.#limit) throw malformed('a length beyond the end of the input')
    this.#input.pos += length
    return from
  }
}
