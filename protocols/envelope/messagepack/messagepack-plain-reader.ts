/**
 * Single-pass MessagePack decoder for JSON-like values, bytes and typed arrays. Anything else, including malformed
 * input, falls back to messagepack.ts, which gives the same results but first validates the input.
 */

import { copyFrom } from '../bytes/copy.ts'
import { cachedString } from '../bytes/string-cache.ts'
import { trimList } from '../bytes/trim-list.ts'
import { readTypedArray, TYPED_ARRAY_KEY } from '../values/typed-arrays.ts'

/** Deeper values are rare, and the fallback enforces the real limit. */
const MAX_LEVELS = 32
/** Strings up to this length go through the cache. */
const SHORT_TEXT = 31
/** Limits the memory that a list's header can claim before its items are read. */
const MAX_PREALLOCATED = 4_096

/** Sentinel for input that needs the fallback. */
const OTHER: unique symbol = Symbol('not plain')

/** Scratch space for a big-endian double. */
const double = new Uint8Array(8)
const doubleView = new DataView(double.buffer)

let source: Uint8Array
let at: number
let end: number
let copiesBytes: boolean

/**
 * Decodes the one value in `bytes` from offset `from`, or calls `otherwise` with those bytes if it is not plain. With
 * `copy`, the result shares no memory with `bytes`. Otherwise its byte arrays are views.
 */
export function readPlain(
  bytes: Uint8Array,
  from: number,
  copy: boolean,
  otherwise: (bytes: Uint8Array) => unknown
): unknown {
  source = bytes
  at = from
  end = bytes.length
  copiesBytes = copy
  const value = read(0)
  if (value !== OTHER && at === end) return value
  return otherwise(copy ? copyFrom(bytes, from) : bytes.subarray(from))
}

function read(level: number): unknown {
  if (at >= end) return OTHER
  const token = source[at++]!
  if (token < 0x80) return token
  if (token < 0x90) return readMembers(token & 0x0f, level)
  if (token < 0xa0) return readItems(token & 0x0f, level)
  if (token < 0xc0) return readText(token & 0x1f)
  if (token >= 0xe0) return token - 0x100
  switch (token) {
    case 0xc0:
      return null
    case 0xc2:
      return false
    case 0xc3:
      return true
    case 0xc4:
    case 0xc5:
    case 0xc6:
      return readBytes(readWhole(1 << (token - 0xc4)))
    case 0xcc:
      return at + 1 > end ? OTHER : readWhole(1)
    case 0xcd:
      return at + 2 > end ? OTHER : readWhole(2)
    case 0xce:
      return at + 4 > end ? OTHER : readWhole(4)
    case 0xcb:
      return readDouble()
    case 0xd0:
      return at + 1 > end ? OTHER : (readWhole(1) << 24) >> 24
    case 0xd1:
      return at + 2 > end ? OTHER : (readWhole(2) << 16) >> 16
    case 0xd2:
      return at + 4 > end ? OTHER : readWhole(4) | 0
    case 0xd4:
      return at + 2 > end || readWhole(2) !== 0 ? OTHER : undefined
    case 0xd9:
    case 0xda:
    case 0xdb:
      return readText(readWhole(1 << (token - 0xd9)))
    case 0xdc:
    case 0xdd:
      return readItems(readWhole(2 << (token - 0xdc)), level)
    case 0xde:
    case 0xdf:
      return readMembers(readWhole(2 << (token - 0xde)), level)
    default:
      return OTHER
  }
}

/** Returns NaN past the end of the input, which fails the caller's bounds check. */
function readWhole(size: number): number {
  let value = 0
  for (let i = 0; i < size; i++) value = value * 256 + source[at++]!
  return value
}

function readDouble(): unknown {
  if (at + 8 > end) return OTHER
  for (let i = 0; i < 8; i++) double[i] = source[at++]!
  return doubleView.getFloat64(0)
}

function readBytes(length: number): unknown {
  const from = at
  at += length
  if (!(at <= end)) return OTHER
  const view = new Uint8Array(source.buffer, source.byteOffset + from, length)
  return copiesBytes ? copyFrom(view, 0) : view
}

function readText(length: number): string | typeof OTHER {
  const from = at
  at += length
  if (!(at <= end)) return OTHER
  const cached = length <= SHORT_TEXT ? cachedString(source, from, at) : undefined
  if (cached !== undefined) return cached
  const text: string = Buffer.prototype.utf8Slice.call(source, from, at)
  // Invalid UTF-8 decodes to the replacement character. The fallback tells it from a genuine one.
  return text.includes('\ufffd') ? OTHER : text
}

function readItems(count: number, level: number): unknown {
  if (level >= MAX_LEVELS || !(count <= end - at)) return OTHER
  const items: unknown[] = count >= 0x10 && isNumber(source[at]!) ? readNumbers(count) : []
  for (let i = items.length; i < count; i++) {
    const item = read(level + 1)
    if (item === OTHER) return OTHER
    items.push(item)
  }
  return trimList(items, end)
}

/** Whether a token starts a double or an integer of up to 32 bits. */
function isNumber(token: number): boolean {
  return token < 0x80 || token >= 0xe0 || (token >= 0xcb && token <= 0xd2 && token !== 0xcf)
}

/** Doubles read by one call. Short runs make V8 optimise that function early, as in the writer. */
const RUN = 64

/** Reads the leading numbers of a list, such as an embedding, without boxing them. */
function readNumbers(count: number): number[] {
  const view = new DataView(source.buffer, source.byteOffset, end)
  const numbers = new Array<number>(Math.min(count, MAX_PREALLOCATED))
  // No number is longer than 9 bytes. The caller reads those near the end of the input.
  const last = end - 9
  let i = 0
  while (i < count && at <= last) {
    const token = source[at]!
    if (token === 0xcb) {
      const next = readDoubles(view, at, numbers, i, Math.min(count, i + RUN, i + Math.floor((end - at) / 9)))
      at += 9 * (next - i)
      i = next
    } else if (isNumber(token)) numbers[i++] = read(0) as number
    else break
  }
  if (i < numbers.length) numbers.length = i
  return numbers
}

/**
 * Fills `numbers` from index `from` until a value is not a double, and returns its index. The loop is a function of its
 * own and calls nothing, so that V8 keeps its state in registers.
 */
function readDoubles(view: DataView, start: number, numbers: number[], from: number, to: number): number {
  let i = from
  for (let next = start; i < to && view.getUint8(next) === 0xcb; i++, next += 9) numbers[i] = view.getFloat64(next + 1)
  return i
}

function readMembers(count: number, level: number): unknown {
  if (level >= MAX_LEVELS || !(count <= end - at)) return OTHER
  const members: Record<string, unknown> = {}
  for (let i = 0; i < count; i++) {
    const token = at < end ? source[at++]! : 0
    const key = token >= 0xa0 && token < 0xc0 ? readText(token & 0x1f) : token === 0xd9 ? readText(readWhole(1)) : OTHER
    if (key === OTHER || key === '__proto__') return OTHER
    if (count === 1 && key.charCodeAt(0) === 0x24) return key === TYPED_ARRAY_KEY ? readTagged(level) : OTHER
    const value = read(level + 1)
    if (value === OTHER) return OTHER
    members[key] = value
  }
  return members
}

/** A typed array copies its bytes in any case. */
function readTagged(level: number): unknown {
  const before = copiesBytes
  copiesBytes = false
  const body = read(level + 1)
  copiesBytes = before
  return readTypedArray(body) ?? OTHER
}
