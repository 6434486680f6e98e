/**
 * Splits a standalone message into its head and the rest. The head is the flags, the slot and the attribute set, so it
 * is the same in consecutive messages, and a batch or a log stores it once.
 */

import { Slab } from '../bytes/slab.ts'
import { type AttributeSet, MAX_INTERNED_BYTES } from './attributes.ts'
import { Flag } from './header-layout.ts'

/** The flags, slot 0, a length of two bytes and the set. */
export const MAX_HEAD_BYTES = 4 + MAX_INTERNED_BYTES

const OPTIONAL_FIELDS = Flag.literalId | Flag.time | Flag.trace | Flag.extra | Flag.stamp

const CHUNK_BYTES = 32_768
const MAX_POOLED_BYTES = CHUNK_BYTES >> 2

const slab = new Slab(CHUNK_BYTES)

/** The bytes that messages share. Heads are compared by identity. */
export class Head {
  readonly bytes: Uint8Array
  readonly flags: number
  /** The decoded set, which a decoder caches here. */
  attributes: AttributeSet | undefined = undefined

  /** Copies `bytes`. */
  constructor(bytes: Uint8Array) {
    this.bytes = new Uint8Array(bytes)
    this.flags = bytes[0]!
  }

  /** Whether `message` starts with this head. */
  starts(message: Uint8Array): boolean {
    const { length } = this.bytes
    return message.length >= length && Buffer.prototype.compare.call(this.bytes, message, 0, length) === 0
  }
}

/** An encoded message. With a `head`, `rest` follows it. Otherwise `rest` is the whole message. */
export interface SplitMessage {
  readonly head: Head | undefined
  readonly rest: Uint8Array
  /** Whether `rest` is a view of a scratch buffer. */
  readonly borrowed?: boolean
}

/** The length of the head at offset `at`, or 0 if there is none that can be shared. */
export function headLength(bytes: Uint8Array, at = 0): number {
  if (bytes.length < at + 3 || (bytes[at]! & Flag.define) === 0 || bytes[at + 1] !== 0) return 0
  const low = bytes[at + 2]!
  const length = low < 0x80 ? 3 + low : 4 + (low & 0x7f) + ((bytes[at + 3] ?? 0) << 7)
  return at + length <= bytes.length && length <= MAX_HEAD_BYTES ? length : 0
}

/** The offset of the data in `rest` if only a compact id precedes it, as in most messages. Otherwise 0. */
export function dataOffset(head: Head, rest: Uint8Array): number {
  if ((head.flags & OPTIONAL_FIELDS) !== 0) return 0
  let at = 0
  while (rest[at++]! >= 0x80);
  while (rest[at++]! >= 0x80);
  return at
}

/** The size of the whole message. */
export function joinedLength(head: Head | undefined, rest: Uint8Array): number {
  return head === undefined ? rest.length : head.bytes.length + rest.length
}

/** Returns the whole message: a new array, or `rest` itself if there is no head. Small arrays share their memory. */
export function join(head: Head | undefined, rest: Uint8Array): Uint8Array {
  if (head === undefined) return rest
  const length = head.bytes.length + rest.length
  const whole = length > MAX_POOLED_BYTES ? new Uint8Array(length) : slab.commit(slab.reserve(length) + length)
  whole.set(head.bytes)
  whole.set(rest, head.bytes.length)
  return whole
}
