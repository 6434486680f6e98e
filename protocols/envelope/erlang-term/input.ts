/** Bounds-checked byte reader for decoding Erlang terms. */

import { isUtf8 } from 'node:buffer'
import { MeshError } from '../../errors.ts'
import { cachedString } from '../bytes/string-cache.ts'
import { MAX_WIRE_DEPTH } from '../values/kinds.ts'
import { MAX_ATOM, Tag } from './constants.ts'

const float = new Float64Array(1)
const floatBytes = new Uint8Array(float.buffer)

/** Atoms up to this many bytes, which is most of them, use the string cache. */
const USUAL_ATOM = 32

/**
 * Bounds-checked reader for the primitives of Erlang's external term format. Every length is validated before memory is
 * allocated for it. Invalid input throws `ERR_MALFORMED`.
 */
export class TermInput {
  bytes: Uint8Array
  position: number
  limit: number
  /** Atoms that the current distribution message refers to by cache index. */
  cached: readonly string[] = NONE

  constructor(bytes: Uint8Array = NOTHING) {
    this.bytes = bytes
    this.position = 0
    this.limit = bytes.length
  }

  /** Restarts the reader on `bytes[from, to)`. */
  open(bytes: Uint8Array, from: number, to: number): void {
    this.bytes = bytes
    this.position = from
    this.limit = to
  }

  byte(): number {
    if (this.position >= this.limit) throw malformed('an unexpected end')
    return this.bytes[this.position++]!
  }

  short(): number {
    return this.byte() * 256 + this.byte()
  }

  /** Reads an unsigned 32-bit integer. */
  word(): number {
    const from = this.skip(4)
    const { bytes } = this
    return bytes[from]! * 0x100_0000 + ((bytes[from + 1]! << 16) | (bytes[from + 2]! << 8) | bytes[from + 3]!)
  }

  /** Skips `count` bytes and returns their start offset. */
  skip(count: number): number {
    const from = this.position
    if (count > this.limit - from) throw malformed('an unexpected end')
    this.position = from + count
    return from
  }

  /** Returns a view, not a copy. */
  take(count: number): Uint8Array {
    const from = this.skip(count)
    return new Uint8Array(this.bytes.buffer, this.bytes.byteOffset + from, count)
  }

  /** Checks that `value` items of at least `size` bytes fit in the remaining input. */
  count(value: number, size = 1): number {
    if (value * size > this.limit - this.position) throw malformed('an unexpected end')
    return value
  }

  /** Returns the next nesting level, or throws at the limit. */
  deeper(level: number): number {
    if (level >= MAX_WIRE_DEPTH) throw malformed(`more than ${MAX_WIRE_DEPTH} levels`)
    return level + 1
  }

  end(): void {
    if (this.position !== this.limit) throw malformed('trailing bytes')
  }

  /** Reads the body of `Tag.integer`. */
  integer(): number {
    return this.word() | 0
  }

  /**
   * Reads the body of `Tag.smallBig` or `Tag.largeBig`, least significant byte first. Returns a number if the value is
   * a safe integer.
   */
  big(length: number): number | bigint {
    const negative = this.byte() !== 0
    const from = this.skip(length)
    const { bytes, position } = this
    if (length < 7 || (length === 7 && bytes[position - 1]! < 0x20)) {
      let value = 0
      for (let i = position - 1; i >= from; i--) value = value * 256 + bytes[i]!
      return negative && value !== 0 ? -value : value
    }
    const value = BigInt(`0x${Buffer.from(bytes.subarray(from, position)).reverse().toString('hex')}`)
    return exact(negative ? -value : value)
  }

  /** Reads the body of `Tag.newFloat`. */
  float(): number {
    const from = this.skip(8)
    for (let i = 0; i < 8; i++) floatBytes[7 - i] = this.bytes[from + i]!
    return finite(float[0]!)
  }

  /** Reads the body of `Tag.float`, the text form used before OTP 17 and with `{minor_version, 0}`. */
  floatText(): number {
    const text = Buffer.prototype.latin1Slice.call(this.bytes, this.skip(31), this.position).replace(/\0+$/, '')
    return finite(/^\s*[-+]?\d+\.\d+(e[-+]?\d+)?$/i.test(text) ? Number(text) : Number.NaN)
  }

  /** Reads an atom in the encoding given by `tag`. Returns undefined if `tag` is not an atom tag. */
  atom(tag: number): string | undefined {
    switch (tag) {
      case Tag.smallAtomUtf8:
        return this.#name(this.byte(), true)
      case Tag.atomUtf8:
        return this.#name(this.short(), true)
      case Tag.smallAtom:
        return this.#name(this.byte(), false)
      case Tag.atom:
        return this.#name(this.short(), false)
      case Tag.atomCacheRef: {
        const name = this.cached[this.byte()]
        if (name === undefined) throw malformed('an unknown atom cache index')
        return name
      }
      default:
        return undefined
    }
  }

  #name(length: number, utf8: boolean): string {
    const from = this.skip(length)
    const recent = length <= USUAL_ATOM ? cachedString(this.bytes, from, this.position) : undefined
    return recent ?? this.#unusualName(from, utf8)
  }

  #unusualName(from: number, utf8: boolean): string {
    const { buffer, byteOffset } = this.bytes
    const name = Buffer.from(buffer, byteOffset + from, this.position - from)
    if (utf8 && !isUtf8(name)) throw malformed('an atom that is not valid UTF-8')
    const text = name.toString(utf8 ? 'utf8' : 'latin1')
    // OTP counts code points, not UTF-16 units.
    if (text.length > MAX_ATOM && [...text].length > MAX_ATOM) throw malformed('an atom that is too long')
    return text
  }
}

const NONE: readonly string[] = []
const NOTHING = new Uint8Array(0)

function exact(value: bigint): number | bigint {
  return value <= Number.MAX_SAFE_INTEGER && value >= Number.MIN_SAFE_INTEGER ? Number(value) : value
}

function finite(value: number): number {
  if (value - value !== 0) throw malformed('an invalid float')
  return value
}

export function malformed(what: string): MeshError {
  return new MeshError('ERR_MALFORMED', `the Erlang term has ${what}`)
}
