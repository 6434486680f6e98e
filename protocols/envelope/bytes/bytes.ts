import { MeshError } from '../../errors.ts'
import { cachedString } from './string-cache.ts'
import { decodeUtf8 } from './utf8.ts'
import { Cursor, MAX_VARINT, writeText, writeVarint } from './varint.ts'

/** Up to this length, checking for ASCII in a loop is faster than the decoder. */
const SHORT_TEXT = 64

function malformed(expected: string): MeshError {
  return new MeshError('ERR_MALFORMED', `${expected} expected`)
}

function invalidText(): never {
  throw malformed('UTF-8')
}

/** Unlike `Buffer.concat`, it returns a plain array with a buffer of its own. */
export function concat(first: Uint8Array, second: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(first.length + second.length)
  bytes.set(first)
  bytes.set(second, first.length)
  return bytes
}

/** Growable binary writer. Integers are written as LEB128, up to 2⁵³ − 1. */
export class ByteWriter {
  #bytes: Buffer
  length = 0

  constructor(capacity = 256) {
    // Small buffers come from Node's pool.
    this.#bytes = Buffer.allocUnsafe(capacity)
  }

  #room(more: number): void {
    if (this.length + more <= this.#bytes.length) return
    const grown = Buffer.allocUnsafe(Math.max(this.#bytes.length * 2, this.length + more))
    grown.set(this.#bytes.subarray(0, this.length))
    this.#bytes = grown
  }

  number(value: number): this {
    this.#room(MAX_VARINT)
    this.length = writeVarint(this.#bytes, this.length, value)
    return this
  }

  raw(bytes: Uint8Array): this {
    this.#room(bytes.length)
    this.#bytes.set(bytes, this.length)
    this.length += bytes.length
    return this
  }

  bytes(bytes: Uint8Array): this {
    return this.number(bytes.length).raw(bytes)
  }

  text(text: string): this {
    this.#room(MAX_VARINT + 3 * text.length)
    this.length = writeText(this.#bytes, this.length, text)
    return this
  }

  /** Returns a view of the written bytes, valid until the next write. */
  view(): Uint8Array {
    return new Uint8Array(this.#bytes.buffer, this.#bytes.byteOffset, this.length)
  }

  /** Returns a copy of the written bytes. */
  finish(): Uint8Array {
    return this.view().slice()
  }
}

/** Bounds-checked binary reader. It throws `ERR_MALFORMED` and never allocates on the basis of a length prefix. */
export class ByteReader {
  readonly #cursor = new Cursor()

  constructor(bytes: Uint8Array) {
    this.#cursor.open(bytes)
  }

  get position(): number {
    return this.#cursor.position
  }

  get left(): number {
    return this.#cursor.bytes.length - this.position
  }

  get done(): boolean {
    return this.left === 0
  }

  number(most = Number.MAX_SAFE_INTEGER, least = 0): number {
    const value = this.#cursor.varint()
    if (value < least || value > most) throw malformed(`a number from ${least} to ${most}`)
    return value
  }

  /** Moves past the next `length` bytes and returns their offset. */
  skip(length: number): number {
    return this.#cursor.skip(length)
  }

  /** Returns a view, not a copy. */
  raw(length: number): Uint8Array {
    return this.#cursor.take(length)
  }

  /** Returns a view, not a copy. */
  bytes(most: number, least = 0): Uint8Array {
    return this.raw(this.number(most, least))
  }

  text(most: number, least = 0): string {
    const length = this.number(most, least)
    if (length === 0) return ''
    const { bytes } = this.#cursor
    const from = this.#cursor.skip(length)
    let bits = length > SHORT_TEXT ? 0x80 : 0
    for (let i = from; i < from + length && bits < 0x80; i++) bits |= bytes[i]!
    if (bits < 0x80) return Buffer.prototype.latin1Slice.call(bytes, from, from + length)
    return decodeUtf8(bytes, from, from + length) ?? invalidText()
  }

  /** Like `text`, for a string that repeats from message to message. Most calls allocate nothing. */
  name(most: number, least = 0): string {
    const { bytes } = this.#cursor
    const from = this.#cursor.skip(this.number(most, least))
    return cachedString(bytes, from, this.position) ?? decodeUtf8(bytes, from, this.position) ?? invalidText()
  }

  /** Moves past the next bytes if they equal those that were read from `from` to `to`, and says whether they do. */
  skipCopy(from: number, to: number): boolean {
    const { bytes, position } = this.#cursor
    for (let at = from; at < to; at++) if (bytes[at] !== bytes[position + at - from]) return false
    this.#cursor.skip(to - from)
    return true
  }

  /** Returns a view of what has been read since this position. */
  since(from: number): Uint8Array {
    return this.#cursor.bytes.subarray(from, this.position)
  }

  rest(): Uint8Array {
    return this.raw(this.left)
  }

  /** Throws if any bytes remain. */
  end(): void {
    if (!this.done) throw malformed('the end')
  }
}
