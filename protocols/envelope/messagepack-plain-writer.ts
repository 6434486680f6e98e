/**
 * Fast MessagePack encoder for small, plain values, which covers most commands, queries and replies. Long or non-ASCII
 * strings, deep nesting and other types fall back to messagepack.ts, which writes the same bytes. Measured against
 * msgpackr: 195 ns instead of 449 for a 128-byte put command, and 56 ns instead of 126 for `{ get: 'key-17' }`.
 */

/** Beyond these limits, msgpackr is just as fast. */
const MAX_LEVELS = 6
const MAX_ITEMS = 15
const MAX_TEXT = 31

/** Sentinel for a value that needs the fallback. */
export const NOT_PLAIN = -1

/** Scratch space for a big-endian double. */
const double = new Uint8Array(8)
const doubleView = new DataView(double.buffer)

let target: Uint8Array
let position: number
let limit: number
/** Guards the module state against a getter that calls the encoder re-entrantly. */
let busy = false

/** Encodes into `bytes[at, end)`. Returns the end offset, or `NOT_PLAIN` if the value is not plain or does not fit. */
export function writePlain(value: unknown, bytes: Uint8Array, at: number, end: number): number {
  if (busy) return NOT_PLAIN
  busy = true
  target = bytes
  position = at
  limit = end
  try {
    return write(value, 0) ? position : NOT_PLAIN
  } catch {
    // A getter or proxy threw. The fallback encoder reports it.
    return NOT_PLAIN
  } finally {
    busy = false
  }
}

function write(value: unknown, level: number): boolean {
  switch (typeof value) {
    case 'string':
      return writeText(value)
    case 'number':
      return writeNumber(value)
    case 'boolean':
      return writeByte(value ? 0xc3 : 0xc2)
    case 'undefined':
      return writeByte(0xd4) && writeByte(0) && writeByte(0)
    case 'object':
      if (value === null) return writeByte(0xc0)
      return level < MAX_LEVELS && writeInside(value, level)
    default:
      return false
  }
}

function writeInside(value: object, level: number): boolean {
  const prototype = Object.getPrototypeOf(value)
  if (prototype === Object.prototype) return writeMembers(value as Record<string, unknown>, level)
  if (prototype === Uint8Array.prototype) return writeBytes(value as Uint8Array)
  return prototype === Array.prototype && Array.isArray(value) && writeItems(value, level)
}

function writeByte(byte: number): boolean {
  if (position >= limit) return false
  target[position++] = byte
  return true
}

function writeNumber(value: number): boolean {
  if (value >>> 0 === value) return (value !== 0 || 1 / value > 0) && writeWhole(value)
  return (value | 0) === value ? writeNegative(value) : writeDouble(value)
}

/** From -2³¹ to -1. */
function writeNegative(value: number): boolean {
  if (value >= -0x20) return writeByte(value & 0xff)
  if (position + 5 > limit) return false
  if (value >= -0x80) {
    target[position++] = 0xd0
  } else if (value >= -0x8000) {
    target[position++] = 0xd1
    target[position++] = value >> 8
  } else {
    target[position++] = 0xd2
    target[position++] = value >> 24
    target[position++] = value >> 16
    target[position++] = value >> 8
  }
  target[position++] = value
  return true
}

function writeDouble(value: number): boolean {
  if (position + 9 > limit) return false
  target[position++] = 0xcb
  doubleView.setFloat64(0, value)
  for (let i = 0; i < 8; i++) target[position++] = double[i]!
  return true
}

/** From 0 to 2³² - 1. */
function writeWhole(value: number): boolean {
  if (value < 0x80) return writeByte(value)
  if (position + 5 > limit) return false
  if (value < 0x100) {
    target[position++] = 0xcc
  } else if (value < 0x10000) {
    target[position++] = 0xcd
    target[position++] = value >>> 8
  } else {
    target[position++] = 0xce
    target[position++] = value >>> 24
    target[position++] = value >>> 16
    target[position++] = value >>> 8
  }
  target[position++] = value
  return true
}

function writeText(text: string): boolean {
  const { length } = text
  if (length > MAX_TEXT || position + 1 + length > limit) return false
  target[position++] = 0xa0 | length
  let all = 0
  for (let i = 0; i < length; i++) {
    const unit = text.charCodeAt(i)
    all |= unit
    target[position++] = unit
  }
  return all < 0x80
}

function writeBytes(bytes: Uint8Array): boolean {
  const { length } = bytes
  if (length >= 0x10000 || position + 3 + length > limit) return false
  if (length < 0x100) {
    target[position++] = 0xc4
  } else {
    target[position++] = 0xc5
    target[position++] = length >>> 8
  }
  target[position++] = length
  target.set(bytes, position)
  position += length
  return true
}

function writeItems(items: readonly unknown[], level: number): boolean {
  if (items.length > MAX_ITEMS || !writeByte(0x90 | items.length)) return false
  for (let i = 0; i < items.length; i++) {
    const item = items[i]
    // Sparse arrays are not supported.
    if (item === undefined && !(i in items)) return false
    if (!write(item, level + 1)) return false
  }
  return true
}

function writeMembers(value: Record<string, unknown>, level: number): boolean {
  const start = position
  let count = 0
  if (!writeByte(0x80)) return false
  for (const key in value) {
    const first = key.charCodeAt(0)
    // The key may be a tag or `__proto__`.
    if (first === 0x24 || first === 0x5f || ++count > MAX_ITEMS || !Object.hasOwn(value, key)) return false
    if (!writeText(key) || !write(value[key], level + 1)) return false
  }
  target[start] = 0x80 | count
  return true
}
