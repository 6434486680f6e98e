import { malformed, readText } from './text.ts'

/**
 * Iterates over the fields of a Protobuf message, known or unknown, in any order. Call `next`, then read or skip the
 * value.
 */
export class FieldReader {
  /** Number and wire type of the field. */
  tag = 0
  readonly #bytes: Uint8Array
  readonly #limit: number
  #at: number
  /** Start offset of the current field. */
  #from = 0

  constructor(bytes: Uint8Array, at = 0, limit: number = bytes.length) {
    this.#bytes = bytes
    this.#at = at
    this.#limit = limit
  }

  /** Advances to the next field. Returns false at the end. */
  next(): boolean {
    if (this.#at >= this.#limit) return false
    this.#from = this.#at
    this.tag = this.int64()
    return true
  }

  boolean(): boolean {
    return this.int64() !== 0
  }

  /** Numbers beyond 2⁵³ lose precision. */
  int64(): number {
    const first = this.#bytes[this.#at]!
    if (first < 0x80) {
      this.#at++
      return first
    }
    let low = 0
    let high = 0
    for (let i = 0; i < 10; i++) {
      const byte = this.#bytes[this.#at++]
      if (byte === undefined) break
      const bits = byte & 0x7f
      if (i < 5) low |= bits << (7 * i)
      if (i === 4) high = bits >>> 4
      if (i > 4) high |= bits << (7 * i - 32)
      if (byte < 0x80) return high * 2 ** 32 + (low >>> 0)
    }
    throw malformed('an unterminated varint')
  }

  text(): string {
    const end = this.#end()
    const text = readText(this.#bytes, this.#at, end)
    this.#at = end
    return text
  }

  /** Returns a view, not a copy. */
  bytes(): Uint8Array {
    const end = this.#end()
    const bytes = this.#bytes.subarray(this.#at, end)
    this.#at = end
    return bytes
  }

  message(): FieldReader {
    const end = this.#end()
    const message = new FieldReader(this.#bytes, this.#at, end)
    this.#at = end
    return message
  }

  skip(): void {
    switch (this.tag & 7) {
      case 0:
        this.int64()
        break
      case 1:
        this.#at += 8
        break
      case 2:
        this.#at = this.#end()
        break
      case 5:
        this.#at += 4
        break
      default:
        throw malformed(`a field of the wire type ${this.tag & 7}`)
    }
    if (this.#at > this.#limit) throw malformed('a truncated field')
  }

  /** A view of the whole current field. Valid after its value has been read. */
  get field(): Uint8Array {
    return this.#bytes.subarray(this.#from, this.#at)
  }

  #end(): number {
    const length = this.int64()
    const end = this.#at + length
    if (length < 0 || end > this.#limit) throw malformed('a length beyond the end of the input')
    return end
  }
}
