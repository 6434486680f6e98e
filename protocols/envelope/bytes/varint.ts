/** Reads and writes LEB128 varints and the fields built from them. */

import { MeshError } from '../../errors.ts'

const EMPTY = new Uint8Array(0)

/**
 * Reader for LEB128 varints: seven bits per byte, least significant first. It keeps the position between reads, so the
 * hot path allocates no result objects.
 */
export class Cursor {
  bytes: Uint8Array = EMPTY
  position = 0

  open(bytes: Uint8Array): this {
    this.bytes = bytes
    this.position = 0
    return this
  }

  /** Releases the bytes, so that a long-lived cursor does not keep them alive. */
  close(): void {
    this.bytes = EMPTY
  }

  /** Reads an integer up to 2^53 - 1. Throws `ERR_MALFORMED` if it is larger or truncated. */
  varint(): number {
    const { bytes } = this
    let byte = bytes[this.position++]!
    if (byte < 0x80) return byte
    let value = byte & 0x7f
    let factor = 0x80
    for (let i = 0; i < 7; i++) {
      byte = bytes[this.position++]!
      if (byte === undefined) break
      value += (byte & 0x7f) * factor
      if (byte < 0x80) {
        if (value > Number.MAX_SAFE_INTEGER) break
        return value
      }
      factor *= 0x80
    }
    throw new MeshError('ERR_MALFORMED', 'a varint is truncated or too large')
  }

  /** Reads a zigzag-encoded signed integer. */
  signed(): number {
    // The sign is read from the first byte, because `%` on a time would need a runtime call.
    const isNegative = (this.bytes[this.position]! & 1) === 1
    const n = this.varint()
    return isNegative ? -(n + 1) / 2 : n / 2
  }

  byte(): number {
    const byte = this.bytes[this.position++]
    if (byte === undefined) throw new MeshError('ERR_MALFORMED', 'the frame is truncated')
    return byte
  }

  /** Moves past the next `length` bytes and returns their offset. */
  skip(length: number): number {
    const from = this.position
    if (from + length > this.bytes.length) throw new MeshError('ERR_MALFORMED', 'the frame is truncated')
    this.position = from + length
    return from
  }

  /** A view of the next `length` bytes. */
  take(length: number): Uint8Array {
    return this.bytes.subarray(this.skip(length), this.position)
  }

  rest(): Uint8Array {
    return this.bytes.subarray(this.position)
  }
}

/** Maximum size of a varint, in bytes. */
export const MAX_VARINT = 8

/** Largest value for which 32-bit shifts work. Larger ones use division, because `%` would need a runtime call. */
const MAX_SHIFTED = 0x7fff_ffff

export function writeVarint(out: Uint8Array, position: number, value: number): number {
  while (value > MAX_SHIFTED) {
    const high = Math.floor(value / 0x80)
    out[position++] = (value - high * 0x80) | 0x80
    value = high
  }
  while (value >= 0x80) {
    out[position++] = (value & 0x7f) | 0x80
    value >>>= 7
  }
  out[position++] = value
  return position
}

/** Writes a string prefixed with its byte length. Short ASCII strings avoid a native call. */
export function writeText(out: Buffer, position: number, text: string): number {
  const { length } = text
  let at = writeVarint(out, position, length)
  if (length < SHORT_TEXT) {
    let i = 0
    for (; i < length; i++) {
      const code = text.charCodeAt(i)
      if (code > 0x7f) break
      out[at + i] = code
    }
    if (i === length) return at + length
  }
  at = writeVarint(out, position, Buffer.byteLength(text))
  return at + out.write(text, at, 'utf8')
}

/** Estimated length up to which a loop is faster than a native call. */
const SHORT_TEXT = 64

export function writeSigned(out: Uint8Array, position: number, value: number): number {
  return writeVarint(out, position, value < 0 ? -value * 2 - 1 : value * 2)
}
