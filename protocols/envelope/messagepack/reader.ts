/**
 * Single-pass MessagePack decoder. It rejects invalid UTF-8, lengths beyond the input, trailing bytes, deep nesting,
 * keys that are not strings, the key `__proto__`, unknown extensions and invalid tagged forms.
 */

import { MeshError } from '../../errors.ts'
import { copyFrom } from '../bytes/copy.ts'
import { cachedString } from '../bytes/string-cache.ts'
import { trimList } from '../bytes/trim-list.ts'
import { fromTwosComplement } from '../bytes/twos-complement.ts'
import { decodeUtf8 } from '../bytes/utf8.ts'
import { MAX_WIRE_DEPTH } from '../values/kinds.ts'
import { lowerTagged } from '../values/tags.ts'
import { readTypedArray, TYPED_ARRAY_KEY } from '../values/typed-arrays.ts'
import { decodeTimestamp, Extension } from './extensions.ts'

/** V8 treats a local binding as a constant, whereas it reloads an imported binding at each use. */
const MAX_LEVELS = MAX_WIRE_DEPTH
/** Strings up to this length go through the cache. */
const SHORT_TEXT = 31
/** Limits the memory that a list's header can claim before its items are read. */
const MAX_PREALLOCATED = 4_096

/** Scratch space for a big-endian number of 4 or 8 bytes. */
const scratch = new Uint8Array(8)
const scratchView = new DataView(scratch.buffer)

let source: Uint8Array
let at: number
let end: number
let copiesBytes: boolean
/** Set if the result may have a view of the input in spite of `copiesBytes`. */
let sharesInput: boolean

/**
 * Decodes the one value in `bytes` from offset `from`. With `copy`, the result shares no memory with `bytes`. Otherwise
 * its byte arrays are views. Throws `ERR_MALFORMED`.
 */
export function readValue(bytes: Uint8Array, from: number, copy: boolean): unknown {
  source = bytes
  at = from
  end = bytes.length
  copiesBytes = copy
  sharesInput = false
  const value = read(0)
  if (at !== end) throw malformed('trailing bytes')
  return sharesInput ? readValue(copyFrom(bytes, from), 0, false) : value
}

function read(level: number): unknown {
  if (at >= end) throw malformed('an unexpected end')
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
    case 0xcb:
      return readScratch(8).getFloat64(0)
    case 0xcc:
      return readWhole(1)
    case 0xcd:
      return readWhole(2)
    case 0xce:
      return readWhole(4)
    case 0xd0:
      return (readWhole(1) << 24) >> 24
    case 0xd1:
      return (readWhole(2) << 16) >> 16
    case 0xd2:
      return readWhole(4) | 0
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
      return readRare(token)
  }
}

/** The tokens that JSON-like data does not need. */
function readRare(token: number): unknown {
  if (token >= 0xd4) return readExtension(1 << (token - 0xd4))
  if (token === 0xd3) return readScratch(8).getBigInt64(0)
  if (token === 0xcf) return readScratch(8).getBigUint64(0)
  if (token === 0xca) return readScratch(4).getFloat32(0)
  if (token === 0xc1) throw malformed('the token 0xc1')
  return readExtension(readWhole(1 << (token - 0xc7)))
}

/** Moves past `length` bytes, and returns the offset of the first. */
function skip(length: number): number {
  if (length > end - at) throw malformed('an unexpected end')
  at += length
  return at - length
}

function readWhole(size: number): number {
  let value = 0
  for (let i = skip(size); i < at; i++) value = value * 256 + source[i]!
  return value
}

function readScratch(size: number): DataView {
  const from = skip(size)
  for (let i = 0; i < size; i++) scratch[i] = source[from + i]!
  return scratchView
}

function readBytes(length: number): Uint8Array {
  const view = new Uint8Array(source.buffer, source.byteOffset + skip(length), length)
  return copiesBytes ? copyFrom(view, 0) : view
}

function readText(length: number): string {
  const from = skip(length)
  const text = (length <= SHORT_TEXT ? cachedString(source, from, at) : undefined) ?? decodeUtf8(source, from, at)
  if (text === undefined) throw malformed('a string that is not valid UTF-8')
  return text
}

function readExtension(size: number): unknown {
  const type = readWhole(1)
  const from = skip(size)
  if (type === Extension.undefined && size === 1 && source[from] === 0) return undefined
  let value: Date | bigint | undefined
  if (type === Extension.timestamp) value = decodeTimestamp(source, from, size)
  else if (type === Extension.bigint) value = fromTwosComplement(source.subarray(from, at))
  if (value === undefined) throw malformed(`an invalid extension of type ${type} and ${size} bytes`)
  return value
}

/** Each item takes at least one byte. */
function checkContainer(count: number, level: number): void {
  if (level >= MAX_LEVELS) throw malformed(`more than ${MAX_LEVELS} levels`)
  if (count > end - at) throw malformed('an unexpected end')
}

function readItems(count: number, level: number): unknown[] {
  checkContainer(count, level)
  const items: unknown[] = count >= 0x10 && isNumber(source[at]!) ? readNumbers(count) : []
  for (let i = items.length; i < count; i++) items.push(read(level + 1))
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
  checkContainer(count, level)
  const members: Record<string, unknown> = {}
  for (let i = 0; i < count; i++) {
    const key = readKey()
    if (count === 1 && key.charCodeAt(0) === 0x24) return readTagged(key, level)
    members[key] = read(level + 1)
  }
  return members
}

function readKey(): string {
  if (at >= end) throw malformed('an unexpected end')
  const token = source[at++]!
  const isShort = token >= 0xa0 && token < 0xc0
  if (!isShort && (token < 0xd9 || token > 0xdb)) throw malformed('a key that is not a string')
  const key = readText(isShort ? token & 0x1f : readWhole(1 << (token - 0xd9)))
  if (key === '__proto__') throw malformed('the key __proto__')
  return key
}

/** Reads the value of a map whose only key starts with `$`. */
function readTagged(key: string, level: number): unknown {
  if (key !== TYPED_ARRAY_KEY) return lowerTagged(key, read(level + 1))
  // A typed array copies its bytes in any case.
  const before = copiesBytes
  copiesBytes = false
  const body = read(level + 1)
  copiesBytes = before
  const array = readTypedArray(body)
  sharesInput ||= array === undefined && copiesBytes
  return array ?? { [key]: body }
}

function malformed(what: string): MeshError {
  return new MeshError('ERR_MALFORMED', `the MessagePack has ${what}`, { details: { position: at } })
}
