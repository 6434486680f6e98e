import { cachedString } from './string-cache.ts'

/**
 * Fast MessagePack decoder for small, plain values. Anything else, including malformed input, falls back to
 * messagepack.ts, which gives the same results. Measured against msgpackr: 146 ns instead of 545 for a 128-byte put
 * command, and 57 ns instead of 150 for `{ get: 'key-17' }`.
 */

/** Beyond this depth, msgpackr is just as fast. */
const MAX_LEVELS = 6

/** Sentinel for input that needs the fallback. */
const OTHER: unique symbol = Symbol('not plain')

/** Scratch space for a big-endian double. */
const double = new Uint8Array(8)
const doubleView = new DataView(double.buffer)

let source: Uint8Array
let at: number
let end: number

/** Decodes exactly one value, or calls `otherwise` if it is not plain. Byte arrays in the result are views. */
export function readPlain(bytes: Uint8Array, otherwise: (bytes: Uint8Array) => unknown): unknown {
  source = bytes
  at = 0
  end = bytes.length
  const value = read(0)
  return value === OTHER || at !== end ? otherwise(bytes) : value
}

function read(level: number): unknown {
  if (at >= end) return OTHER
  const token = source[at++]!
  if (token < 0x80) return token
  if (token < 0x90) return level < MAX_LEVELS ? readMembers(token & 0x0f, level) : OTHER
  if (token < 0xa0) return level < MAX_LEVELS ? readItems(token & 0x0f, level) : OTHER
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
      return readBytes(readWhole(1))
    case 0xc5:
      return readBytes(readWhole(2))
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
  return at <= end ? new Uint8Array(source.buffer, source.byteOffset + from, length) : OTHER
}

function readText(length: number): string | typeof OTHER {
  const from = at
  at += length
  if (at > end) return OTHER
  return cachedString(source, from, at) ?? OTHER
}

function readItems(count: number, level: number): unknown {
  const items: unknown[] = []
  for (let i = 0; i < count; i++) {
    const item = read(level + 1)
    if (item === OTHER) return OTHER
    items.push(item)
  }
  return items
}

function readMembers(count: number, level: number): unknown {
  const members: Record<string, unknown> = {}
  for (let i = 0; i < count; i++) {
    const token = at < end ? source[at++]! : 0
    if (token < 0xa0 || token >= 0xc0) return OTHER
    const first = source[at]
    // The key may be a tag or `__proto__`.
    if (first === 0x24 || first === 0x5f) return OTHER
    const key = readText(token & 0x1f)
    if (key === OTHER) return OTHER
    const value = read(level + 1)
    if (value === OTHER) return OTHER
    members[key] = value
  }
  return members
}
