/** Encodes and decodes messages that do not depend on a link's header state. */

import type { MeshError } from '../../errors.ts'
import type { Scratch } from '../bytes/scratch.ts'
import { Slab } from '../bytes/slab.ts'
import { MAX_VARINT, writeSigned } from '../bytes/varint.ts'
import { type DecodeLimit, mayExceed } from '../decoded-size/check.ts'
import type { AttributeSet } from './attributes.ts'
import { Head, headLength, type SplitMessage } from './head.ts'
import { HeaderDecoder } from './header-decoder.ts'
import { HeaderEncoder } from './header-encoder.ts'
import { Flag, FORMAT_MASK, FORMAT_SHIFT, LAST_FLAGGED } from './header-layout.ts'
import type { Outgoing } from './outgoing.ts'
import type { WireMessage } from './wire-message.ts'

/**
 * Encodes a message with a self-contained header that includes its attribute set, for broadcast, relaying or storage.
 * The decoder caches the sets, so that each is parsed once.
 */
export function encodeStandalone(message: Outgoing): Uint8Array {
  return encodeBehind(EMPTY, 0, message)
}

/** Like `encodeStandalone`, prefixed with the first `length` bytes of `head`. */
export function encodeBehind(head: Uint8Array, length: number, message: Outgoing): Uint8Array {
  const bound = length + encoder.measure(message)
  if (bound > LARGEST) {
    const out = Buffer.allocUnsafeSlow(bound)
    out.set(head.subarray(0, length))
    return out.subarray(0, encoder.write(out, length, message))
  }
  const from = slab.reserve(bound)
  const { buffer } = slab
  for (let i = 0; i < length; i++) buffer[from + i] = head[i]!
  return slab.commit(encoder.write(buffer, from + length, message))
}

/**
 * Like `encodeStandalone`, but messages with the same attribute set and flags share their head. The rest of a small
 * message is written to `scratch` if one is given.
 */
export function encodeSplit(message: Outgoing, scratch?: Scratch): SplitMessage {
  const { attributes, code, data } = message
  let known = heads.get(attributes)
  const head = isBare(message) ? known?.[Flag.define | (code << FORMAT_SHIFT)] : undefined
  const bound = 2 * MAX_VARINT + data.length
  if (head !== undefined && scratch !== undefined && bound <= scratch.buffer.length) {
    return { head, rest: scratch.view(writeBare(scratch.buffer, 0, message)), borrowed: true }
  }
  if (head !== undefined && bound <= LARGEST) {
    const from = slab.reserve(bound)
    return { head, rest: slab.commit(writeBare(slab.buffer, from, message)), borrowed: false }
  }
  const whole = encodeStandalone(message)
  const length = headLength(whole)
  if (length === 0) return { head: undefined, rest: whole, borrowed: false }
  if (known === undefined) heads.set(attributes, (known = []))
  return {
    head: (known[whole[0]!] ??= new Head(whole.subarray(0, length))),
    rest: new Uint8Array(whole.buffer, whole.byteOffset + length, whole.length - length),
    borrowed: false
  }
}

function writeBare(out: Uint8Array, from: number, { ms, counter, data }: Outgoing): number {
  const at = writeSigned(out, writeSigned(out, from, ms), counter)
  out.set(data, at)
  return at + data.length
}

/** Whether the header ends with a compact id. */
function isBare({ id, time, trace, extra, stamp, code }: Outgoing): boolean {
  const hasNoField = id === undefined && time === undefined && trace === undefined && extra === undefined
  return hasNoField && stamp === undefined && code <= LAST_FLAGGED
}

/** The heads of each set, by their flags. */
const heads = new WeakMap<AttributeSet, (Head | undefined)[]>()

const CHUNK_BYTES = 32_768
const LARGEST = CHUNK_BYTES >> 2

const slab = new Slab(CHUNK_BYTES)
const EMPTY = new Uint8Array(0)
const encoder = new HeaderEncoder('standalone')

export class StandaloneDecoder {
  readonly #decoder: HeaderDecoder

  /** @param mostInflated maximum decompressed size of the data, if lower than the protocol's limit */
  constructor(mostInflated?: number) {
    this.#decoder = new HeaderDecoder('standalone', mostInflated)
  }

  /** With a `head`, `bytes` are the rest of the message. Throws `ERR_MALFORMED`. */
  decode(bytes: Uint8Array, head?: Head): WireMessage {
    return head === undefined ? this.#decoder.read(bytes) : this.#decoder.readSplit(head, bytes)
  }

  /** Returns the error if the message's data fails the check. A malformed header is left for `decode` to report. */
  refusal(bytes: Uint8Array, limit: DecodeLimit, head?: Head): MeshError | undefined {
    if (isWithin(bytes.length, head === undefined ? bytes[0]! : head.flags, limit)) return undefined
    let message: WireMessage | undefined
    try {
      message = this.decode(bytes, head)
      message.check(limit)
      return undefined
    } catch (error) {
      // Data that fails the scan, such as by its depth, must not be decoded either.
      return message && (error as MeshError)
    }
  }
}

/**
 * Whether a message with these flags and at most this length cannot exceed the limit. The formats that the flags can name
 * are not compressed, and have no compression of their own.
 */
export function isWithin(length: number, flags: number, limit: DecodeLimit): boolean {
  return !mayExceed(length, limit) && ((flags >> FORMAT_SHIFT) & FORMAT_MASK) !== 0
}
