import { trimList } from '../bytes/trim-list.ts'
import { fromTwosComplement } from '../bytes/twos-complement.ts'
import { MAX_DEPTH } from '../values/kinds.ts'
import { readTypedArray, TYPED_ARRAY_KEY } from '../values/typed-arrays.ts'
import * as tags from './tags.ts'
import { malformed, readText } from './text.ts'

/** Single-pass decoder for `Value` in value.proto. */

/** V8 treats local bindings as constants, whereas it reloads an imported binding at each use. */
const { BIGINT, BOOLEAN, BYTES, DATE, FIRST, INTEGER, INTEGERS, LIST, MAP } = tags
const { NULL, NUMBER, NUMBERS, OBJECT, SECOND, SET, TEXT, UNDEFINED } = tags

const DATE_END = 8.64e15

/** Scratch space for a double. Copying was measured to be cheaper than a DataView per message. */
const double = new Uint8Array(8)
const doubleView = new DataView(double.buffer)

let source: Uint8Array
let at: number

/** Shared stack of the keys of all open objects, innermost last. An array per object would dominate the cost. */
const names: string[] = []
const KEPT_NAMES = 1_024
let named = 0

/** Decodes exactly one value. Byte arrays in the result are views of `bytes`. Throws `ERR_MALFORMED`. */
export function decodeValue(bytes: Uint8Array): unknown {
  source = bytes
  at = named = 0
  if (names.length > KEPT_NAMES) names.length = 0
  return read(bytes.length, 0)
}

/** Reads the single field between `at` and `end`. */
function read(end: number, level: number): unknown {
  // A read past `end` is caught by the check after the switch.
  const tag = source[at++]
  let value: unknown
  switch (tag) {
    case NULL:
      if (!readBoolean()) throw malformed('an invalid null')
      value = null
      break
    case UNDEFINED:
      if (!readBoolean()) throw malformed('an invalid undefined')
      break
    case BOOLEAN:
      value = readBoolean()
      break
    case INTEGER:
      value = readInteger()
      break
    case NUMBER:
      value = readDouble(end)
      break
    case TEXT:
      value = readWord(readEnd(end))
      break
    case BYTES:
      value = readBytes(readEnd(end))
      break
    case DATE:
      value = readDate(end)
      break
    case BIGINT:
      value = fromTwosComplement(readBytes(readEnd(end)))
      if (value === undefined) throw malformed('a bigint of an invalid length')
      break
    case LIST:
      value = readItems(readEnd(end), level)
      break
    case INTEGERS:
      value = readNumbers(readEnd(end), readInteger)
      break
    case NUMBERS:
      value = readNumbers(readEnd(end), readDouble)
      break
    case OBJECT:
      value = readMembers(readEnd(end), level)
      break
    case MAP:
      value = readEntries(readEnd(end), level)
      break
    case SET:
      value = new Set(readItems(readEnd(end), level))
      break
    default:
      throw malformed(`a value of the unknown kind ${tag}`)
  }
  if (at !== end) throw malformed('a value with an incorrect length')
  return value
}

function readBoolean(): boolean {
  const byte = source[at++]!
  if (byte > 1) throw malformed(`a boolean of ${byte}`)
  return byte === 1
}

function readInteger(): number {
  const zigzag = readVarint()
  return (zigzag >>> 1) ^ -(zigzag & 1)
}

/** Up to 2³² - 1. */
function readVarint(): number {
  let byte = source[at++]!
  if (byte < 0x80) return byte
  let value = byte & 0x7f
  for (let shift = 7; shift < 35; shift += 7) {
    byte = source[at++]!
    value |= (byte & 0x7f) << shift
    if (byte < 0x80) return value >>> 0
  }
  throw malformed('an unterminated varint')
}

/** Reads a length prefix and returns the end offset of its field. */
function readEnd(end: number): number {
  const after = readVarint() + at
  if (after > end) throw malformed('a length beyond the end of the input')
  return after
}

function readDouble(end: number): number {
  if (at + 8 > end) throw malformed('a truncated number')
  for (let i = 0; i < 8; i++) double[i] = source[at++]!
  return doubleView.getFloat64(0, true)
}

function readDate(end: number): Date {
  const ms = readDouble(end)
  if (!Number.isInteger(ms) || Math.abs(ms) > DATE_END) throw malformed('an invalid date')
  return new Date(ms)
}

function readWord(end: number): string {
  const text = readText(source, at, end)
  at = end
  return text
}

function readBytes(end: number): Uint8Array {
  const bytes = new Uint8Array(source.buffer, source.byteOffset + at, end - at)
  at = end
  return bytes
}

function readNumbers(end: number, readNumber: (end: number) => number): number[] {
  const items: number[] = []
  while (at < end) {
    if (source[at++] !== FIRST) throw malformed('an unexpected field in a list of numbers')
    for (const last = readEnd(end); at < last; ) items.push(readNumber(last))
  }
  return trimList(items, source.length)
}

function readItems(end: number, level: number): unknown[] {
  deepen(level)
  const items: unknown[] = []
  while (at < end) {
    if (source[at++] !== FIRST) throw malformed('an unexpected field in a list')
    items.push(read(readEnd(end), level + 1))
  }
  return trimList(items, source.length)
}

function readMembers(end: number, level: number): object {
  deepen(level)
  const members: Record<string, unknown> = {}
  const first = named
  let next = first
  while (at < end) {
    const tag = source[at++]
    if (tag === FIRST) {
      names[named++] = readWord(readEnd(end))
    } else if (tag === SECOND && next < named) {
      const name = names[next++]!
      const value = read(readEnd(end), level + 1)
      if (name === '__proto__') Object.defineProperty(members, name, { value, ...OWN })
      else members[name] = value
    } else {
      throw malformed('an unexpected field in an object')
    }
  }
  if (next < named) throw malformed('a name without a value')
  named = first
  const tagged = next === first + 1 && names[first] === TYPED_ARRAY_KEY
  return tagged ? (readTypedArray(members[TYPED_ARRAY_KEY]) ?? members) : members
}

const OWN = { enumerable: true, configurable: true, writable: true } as const

function readEntries(end: number, level: number): Map<unknown, unknown> {
  deepen(level)
  const keys: unknown[] = []
  const map = new Map<unknown, unknown>()
  let count = 0
  while (at < end) {
    const tag = source[at++]
    const part = read(readEnd(end), level + 1)
    if (tag === FIRST) keys.push(part)
    else if (tag === SECOND && count < keys.length) map.set(keys[count++], part)
    else throw malformed('an unexpected field in a map')
  }
  if (count < keys.length) throw malformed('a key without a value')
  return map
}

function deepen(level: number): void {
  if (level >= MAX_DEPTH) throw malformed(`more than ${MAX_DEPTH} levels`)
}
