/**
 * Single-pass MessagePack encoder. It gives up at a value that is invalid, needs a tagged form or nests deeply. The
 * caller then validates and converts that value, and passes it again as *prepared*.
 */

import { twosComplement } from '../bytes/twos-complement.ts'
import { isBytes, MAX_WIRE_DEPTH, TAG_LIKE } from '../values/kinds.ts'
import { isTypedArray, TYPED_ARRAY_KEY, tagTypedArray } from '../values/typed-arrays.ts'
import { Extension, encodeTimestamp } from './extensions.ts'

/** The depth of a value that is not prepared. Deeper values are rare, and a low limit ends a cycle early. */
const MAX_LEVELS = 32
/** Up to this length, a loop is faster than a call into native code. */
const SHORT_TEXT = 31
/** The longest header of a string, list or map. */
const MAX_HEADER = 5

/** Size of the slab that small values share, copied from Node's buffer pool. */
const SLAB_BYTES = 8_192
/** A larger slab holds one value, so that it is freed with that value. */
const MAX_SHARED_BYTES = 256 * 1_024
const NO_SLAB = new Uint8Array(0)
const NO_VIEW: DataView = new DataView(NO_SLAB.buffer)

/** The current slab. The value being written starts at `origin`, and moves to a new slab if it outgrows this one. */
let target: Uint8Array = NO_SLAB
let targetView = NO_VIEW
let origin = 0
let position = 0
let isPrepared = false
/** True while a value is being written. A getter of that value may call the encoder again. */
let busy = false

/** Returns bytes that the caller owns, or undefined if the encoder has given up. */
export function writeValue(value: unknown, prepared: boolean): Uint8Array | undefined {
  if (busy) return writeApart(value, prepared, { bytes: NO_SLAB, view: NO_VIEW })
  busy = true
  isPrepared = prepared
  try {
    if (!write(value, prepared ? MAX_WIRE_DEPTH : MAX_LEVELS)) return undefined
    const bytes = new Uint8Array(target.buffer, origin, position - origin)
    origin = position
    return bytes
  } catch {
    // A getter or proxy threw. The caller's validation reports it.
    return undefined
  } finally {
    if (target.length > MAX_SHARED_BYTES) {
      target = NO_SLAB
      targetView = NO_VIEW
      origin = 0
    }
    position = origin
    busy = false
  }
}

interface Slab {
  bytes: Uint8Array
  view: DataView
}

/** The slab of `writeTransient`, which every value overwrites. */
const scratch: Slab = { bytes: NO_SLAB, view: NO_VIEW }

/** Like `writeValue`, but the next call may overwrite the result. It leaves nothing for the collector. */
export function writeTransient(value: unknown): Uint8Array | undefined {
  return busy ? writeValue(value, false) : writeApart(value, false, scratch)
}

/** Writes at the start of `slab`, which grows as needed, and leaves the module's state as it was. */
function writeApart(value: unknown, prepared: boolean, slab: Slab): Uint8Array | undefined {
  const outer = { target, targetView, origin, position, isPrepared, busy }
  target = slab.bytes
  targetView = slab.view
  origin = position = 0
  busy = false
  const bytes = writeValue(value, prepared)
  slab.bytes = target
  slab.view = targetView
  ;({ target, targetView, origin, position, isPrepared, busy } = outer)
  return bytes
}

function reserve(bytes: number): void {
  if (position + bytes > target.length) grow(bytes)
}

function grow(bytes: number): void {
  const written = position - origin
  const needed = written + bytes
  // A small slab has room for several values of this size. A large one doubles what is written, to amortise the copy.
  const size = 4 * needed <= MAX_SHARED_BYTES ? 4 * needed : needed + written + SLAB_BYTES
  const slab = new Uint8Array(Math.max(SLAB_BYTES, size))
  if (written > 0) slab.set(target.subarray(origin, position))
  target = slab
  targetView = new DataView(slab.buffer)
  origin = 0
  position = written
}

/** `levels` is the depth of containers that the value may still have. */
function write(value: unknown, levels: number): boolean {
  switch (typeof value) {
    case 'string':
      return writeText(value)
    case 'number':
      reserve(9)
      return writeNumber(value)
    case 'boolean':
      return writeByte(value ? 0xc3 : 0xc2)
    case 'undefined':
      return writeByte(0xd4) && writeByte(Extension.undefined) && writeByte(0)
    case 'object':
      if (value === null) return writeByte(0xc0)
      return levels > 0 && writeInside(value, levels)
    case 'bigint':
      return writeBigint(value)
    default:
      return false
  }
}

function writeInside(value: object, levels: number): boolean {
  const prototype = Object.getPrototypeOf(value)
  if (prototype === Object.prototype || prototype === null)
    return writeMembers(value as Record<string, unknown>, levels)
  if (prototype === Array.prototype) return Array.isArray(value) && writeItems(value, levels)
  if (isBytes(value)) return writeBytes(value)
  if (prototype === Date.prototype) return writeDate((value as Date).getTime())
  if (!isTypedArray(value)) return false
  return writeByte(0x81) && writeText(TYPED_ARRAY_KEY) && writeItems(tagTypedArray(value)[TYPED_ARRAY_KEY], levels - 1)
}

function writeByte(byte: number): true {
  reserve(1)
  target[position++] = byte
  return true
}

/** Requires 9 reserved bytes. Returns false for -0, which needs a tagged form. */
function writeNumber(value: number): boolean {
  if (value >>> 0 === value) {
    if (value === 0 && 1 / value < 0) return false
    if (value < 0x80) target[position++] = value
    else position = writeSized(position, 0xcc, value, value < 0x100 ? 1 : value < 0x10000 ? 2 : 4)
  } else if ((value | 0) === value) {
    if (value >= -0x20) target[position++] = value
    else position = writeSized(position, 0xd0, value, value >= -0x80 ? 1 : value >= -0x8000 ? 2 : 4)
  } else {
    target[position] = 0xcb
    targetView.setFloat64(position + 1, value)
    position += 9
  }
  return true
}

/**
 * Writes a token and an integer of 1, 2 or 4 bytes at `at`, and returns the end offset. `token` is that of the 1-byte
 * form, and the wider forms follow it.
 */
function writeSized(at: number, token: number, value: number, size: number): number {
  target[at] = token + (size >> 1)
  for (let i = 0; i < size; i++) target[at + size - i] = value >> (8 * i)
  return at + 1 + size
}

const lengthSize = (length: number): number => (length < 0x100 ? 1 : length < 0x10000 ? 2 : 4)

function writeText(text: string): boolean {
  const { length } = text
  if (length > SHORT_TEXT) return writeUtf8(text)
  reserve(1 + length)
  const bytes = target
  let at = position
  bytes[at++] = 0xa0 | length
  let all = 0
  for (let i = 0; i < length; i++) {
    const unit = text.charCodeAt(i)
    all |= unit
    bytes[at++] = unit
  }
  if (all >= 0x80) return writeUtf8(text)
  position = at
  return true
}

const textHeaderSize = (length: number): number => (length < 0x20 ? 1 : 1 + lengthSize(length))

function writeUtf8(text: string): boolean {
  if (!text.isWellFormed()) return false
  // A UTF-16 unit takes at most three bytes. For a long text, counting is cheaper than that much memory.
  const most = text.length < SLAB_BYTES ? 3 * text.length : Buffer.byteLength(text)
  reserve(MAX_HEADER + most)
  const guess = position + textHeaderSize(text.length)
  const length = Buffer.prototype.utf8Write.call(target, text, guess, most)
  const start = position + textHeaderSize(length)
  if (start > guess) target.copyWithin(start, guess, guess + length)
  if (length < 0x20) target[position] = 0xa0 | length
  else writeSized(position, 0xd9, length, lengthSize(length))
  position = start + length
  return true
}

function writeBytes(bytes: Uint8Array): true {
  const { length } = bytes
  reserve(MAX_HEADER + length)
  position = writeSized(position, 0xc4, length, lengthSize(length))
  target.set(bytes, position)
  position += length
  return true
}

function writeDate(ms: number): boolean {
  return !Number.isNaN(ms) && writeExtension(Extension.timestamp, encodeTimestamp(ms))
}

function writeBigint(value: bigint): true {
  const isSigned = BigInt.asIntN(64, value) === value
  if (!isSigned && BigInt.asUintN(64, value) !== value) {
    // Stored digests cover these bytes, so the padding to whole words must stay.
    const unit = BigInt.asIntN(65_537, value) === value ? 8 : 1
    return writeExtension(Extension.bigint, twosComplement(value, unit))
  }
  reserve(9)
  target[position] = isSigned ? 0xd3 : 0xcf
  targetView.setBigUint64(position + 1, value)
  position += 9
  return true
}

function writeExtension(type: number, body: Uint8Array): true {
  const { length } = body
  reserve(MAX_HEADER + 1 + length)
  if (length === 4 || length === 8 || length === 16) target[position++] = 0xd6 + (length >> 3)
  else position = writeSized(position, 0xc7, length, lengthSize(length))
  target[position++] = type
  target.set(body, position)
  position += length
  return true
}

function writeItems(items: readonly unknown[], levels: number): boolean {
  const { length } = items
  reserve(MAX_HEADER)
  if (length < 0x10) target[position++] = 0x90 | length
  else position = writeSized(position, 0xdb, length, length < 0x10000 ? 2 : 4)
  // An indexed read that has seen lists of other values makes V8 box every number of this list. `at` does not.
  for (let i = length >= 0x10 && typeof items.at(0) === 'number' ? writeNumbers(items) : 0; i < length; i++) {
    const item = items[i]
    // Sparse arrays are not supported.
    if (item === undefined && !(i in items)) return false
    if (!write(item, levels - 1)) return false
  }
  return true
}

/**
 * Numbers written by one call. V8 optimises a function after thousands of calls, however long its loop runs, so longer
 * runs would stay several times slower for the first thousands of messages.
 */
const RUN = 64

/** Writes the leading numbers of a list, such as an embedding, without boxing them. Returns how many it wrote. */
function writeNumbers(items: readonly unknown[]): number {
  const { length } = items
  let i = 0
  while (i < length) {
    const end = Math.min(length, i + RUN)
    reserve(9 * (end - i))
    while (i < end) {
      const next = writeFractions(items, i, end, targetView, position)
      position += 9 * (next - i)
      i = next
      if (i === end) break
      const item = items[i]
      if (typeof item !== 'number' || !writeNumber(item)) return i
      i++
    }
  }
  return i
}

/**
 * Writes items from index `from` until one is not a fraction, and returns its index. The loop is a function of its own
 * and calls nothing, so that V8 keeps its state in registers.
 */
function writeFractions(items: readonly unknown[], from: number, end: number, view: DataView, start: number): number {
  let i = from
  for (let at = start; i < end; i++, at += 9) {
    const item = items[i]
    if (typeof item !== 'number' || Math.floor(item) === item) break
    view.setUint8(at, 0xcb)
    view.setFloat64(at + 1, item)
  }
  return i
}

function writeMembers(value: Record<string, unknown>, levels: number): boolean {
  const offset = position - origin
  let count = 0
  let isTagLike = false
  writeByte(0x80)
  for (const key in value) {
    if (!Object.hasOwn(value, key)) continue
    if (key === '__proto__') return false
    if (count++ === 0) isTagLike = key.charCodeAt(0) === 0x24 && TAG_LIKE.test(key)
    if (!writeText(key) || !write(value[key], levels - 1)) return false
  }
  if (count < 0x10) target[origin + offset] = 0x80 | count
  else widenMapHeader(offset, count)
  // A user's object that looks like a tagged form must be escaped first.
  return !(isTagLike && count === 1) || isPrepared
}

function widenMapHeader(offset: number, count: number): void {
  const size = count < 0x10000 ? 2 : 4
  reserve(size)
  const start = origin + offset
  target.copyWithin(start + 1 + size, start + 1, position)
  writeSized(start, 0xdd, count, size)
  position += size
}
