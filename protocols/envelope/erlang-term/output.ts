/** Byte writer for encoding Erlang terms. */

import { MeshError } from '../../errors.ts'
import { Tag } from './constants.ts'

/** Thrown when a caller-supplied buffer is full. That caller catches it. */
export const FULL: unique symbol = Symbol('buffer full')

/** Size of the slab that small terms share, copied from Node's buffer pool. */
const SLAB = 8_192
/** Minimum free space when a term begins. Most terms fit, and so are never copied. */
const USUAL = 1_024
/** Up to this length, a loop was measured to be faster than a native call. */
const SHORT_TEXT = 64

const float = new Float64Array(1)
const floatBytes = new Uint8Array(float.buffer)

export type MarkedWriter = (out: TermOutput, value: object, level: number) => boolean

/**
 * Writer for the primitives of Erlang's external term format. It writes either to its own slabs, where finished terms
 * are never overwritten, or to a fixed buffer supplied by the caller.
 */
export class TermOutput {
  bytes: Uint8Array
  position = 0
  /** Hook for objects with a custom term encoding. Returns whether it wrote the value. */
  readonly marked: MarkedWriter | undefined
  #from = 0
  readonly #isBorrowed: boolean

  constructor(isBorrowed?: Uint8Array, at = 0, marked?: MarkedWriter) {
    this.bytes = isBorrowed ?? new Uint8Array(SLAB)
    this.position = at
    this.marked = marked
    this.#from = at
    this.#isBorrowed = isBorrowed !== undefined
  }

  /** Starts a term in the writer's own memory. */
  begin(): void {
    if (this.bytes.length - this.position < USUAL) {
      this.bytes = new Uint8Array(SLAB)
      this.position = 0
    }
    this.#from = this.position
  }

  /** Returns the bytes written since `begin`. The caller owns them. */
  end(): Uint8Array {
    const { bytes } = this
    const term = new Uint8Array(bytes.buffer, this.#from, this.position - this.#from)
    // Discard the rest of a large buffer, or a small term could keep all of it alive.
    if (bytes.length > SLAB) this.position = bytes.length
    return term
  }

  /** Ensures space for `count` more bytes. */
  reserve(count: number): void {
    if (this.position + count > this.bytes.length) this.#grow(count)
  }

  #grow(count: number): void {
    if (this.#isBorrowed) throw FULL
    const written = this.bytes.subarray(this.#from, this.position)
    this.bytes = new Uint8Array(Math.max(SLAB, Math.ceil((written.length + count) * 1.5)))
    this.bytes.set(written)
    this.#from = 0
    this.position = written.length
  }

  byte(value: number): void {
    this.reserve(1)
    this.bytes[this.position++] = value
  }

  /** Writes a tag and a 32-bit number, the header of most terms. */
  head(tag: number, value: number): void {
    this.reserve(5)
    this.bytes[this.position++] = tag
    this.#word(value)
  }

  word(value: number): void {
    this.reserve(4)
    this.#word(value)
  }

  #word(value: number): void {
    const { bytes, position } = this
    bytes[position] = value >>> 24
    bytes[position + 1] = value >>> 16
    bytes[position + 2] = value >>> 8
    bytes[position + 3] = value
    this.position = position + 4
  }

  /** Bytes written since `begin`. Unlike `position`, this offset stays valid when the buffer grows. */
  get written(): number {
    return this.position - this.#from
  }

  /** Truncates the current term to `length` bytes. */
  cut(length: number): void {
    this.position = this.#from + length
  }

  /** Overwrites the 32-bit number at offset `at` of the current term. */
  patch(at: number, value: number): void {
    const { position } = this
    this.position = this.#from + at
    this.#word(value)
    this.position = position
  }

  raw(source: Uint8Array): void {
    const { length } = source
    this.reserve(length)
    if (length < SHORT_TEXT) for (let i = 0; i < length; i++) this.bytes[this.position + i] = source[i]!
    else this.bytes.set(source, this.position)
    this.position += length
  }

  /** Writes a safe integer. */
  integer(value: number): void {
    if (value >= 0 && value < 256) {
      this.reserve(2)
      this.bytes[this.position++] = Tag.smallInteger
      this.bytes[this.position++] = value
    } else if (value >= -0x8000_0000 && value <= 0x7fff_ffff) {
      this.head(Tag.integer, value)
    } else {
      this.#sevenBytes(value)
    }
  }

  #sevenBytes(value: number): void {
    this.reserve(10)
    const { bytes, position } = this
    let rest = Math.abs(value)
    let at = position + 3
    while (rest > 0) {
      const high = Math.floor(rest / 256)
      bytes[at++] = rest - high * 256
      rest = high
    }
    bytes[position] = Tag.smallBig
    bytes[position + 1] = at - position - 3
    bytes[position + 2] = value < 0 ? 1 : 0
    this.position = at
  }

  /** Writes a big integer with `padding` leading zero bytes, which do not change its value. */
  big(value: bigint, padding = 0): void {
    const digits = (value < 0n ? -value : value).toString(16)
    const magnitude =
      value === 0n ? NOTHING : Buffer.from(digits.length % 2 === 0 ? digits : `0${digits}`, 'hex').reverse()
    const length = magnitude.length + padding
    if (length < 256) {
      this.byte(Tag.smallBig)
      this.byte(length)
    } else {
      this.head(Tag.largeBig, length)
    }
    this.byte(value < 0n ? 1 : 0)
    this.raw(magnitude)
    for (let i = 0; i < padding; i++) this.byte(0)
  }

  float(value: number): void {
    this.reserve(9)
    const { bytes, position } = this
    float[0] = value
    bytes[position] = Tag.newFloat
    // Assumes a little-endian host.
    for (let i = 0; i < 8; i++) bytes[position + 1 + i] = floatBytes[7 - i]!
    this.position = position + 9
  }

  /** Writes an atom of at most 255 characters. */
  atom(name: string): void {
    if (!name.isWellFormed()) throw unwritable('an atom with a lone surrogate')
    const length = Buffer.byteLength(name)
    this.reserve((length < 256 ? 2 : 3) + length)
    if (length < 256) {
      this.bytes[this.position++] = Tag.smallAtomUtf8
    } else {
      this.bytes[this.position++] = Tag.atomUtf8
      this.bytes[this.position++] = length >>> 8
    }
    this.bytes[this.position++] = length
    this.position += this.#utf8(name)
  }

  /** Writes a string as a binary. Throws `ERR_UNREPRESENTABLE` for a lone surrogate. */
  text(value: string): void {
    if (value.length > SHORT_TEXT || !this.#shortText(value)) this.#longText(value)
  }

  /** Returns false if the string is not ASCII. */
  #shortText(value: string): boolean {
    const { length } = value
    this.reserve(5 + length)
    const { bytes, position } = this
    const from = position + 5
    for (let i = 0; i < length; i++) {
      const unit = value.charCodeAt(i)
      if (unit > 0x7f) return false
      bytes[from + i] = unit
    }
    bytes[position] = Tag.binary
    bytes[position + 1] = 0
    bytes[position + 2] = 0
    bytes[position + 3] = 0
    bytes[position + 4] = length
    this.position = from + length
    return true
  }

  #longText(value: string): void {
    if (!value.isWellFormed()) throw unwritable('text with a lone surrogate')
    const length = Buffer.byteLength(value)
    this.head(Tag.binary, length)
    this.reserve(length)
    this.position += this.#utf8(value)
  }

  #utf8(text: string): number {
    return Buffer.prototype.utf8Write.call(this.bytes, text, this.position)
  }
}

const NOTHING = new Uint8Array(0)

export function unwritable(what: string): MeshError {
  return new MeshError('ERR_UNREPRESENTABLE', `cannot encode ${what} as an Erlang term`)
}
