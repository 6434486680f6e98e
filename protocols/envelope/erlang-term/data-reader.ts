import { isUtf8 } from 'node:buffer'
import { cachedString } from '../bytes/string-cache.ts'
import { trimList } from '../bytes/trim-list.ts'
import { readTypedArray, TYPED_ARRAY_KEY } from '../values/typed-arrays.ts'
import { Tag, VERSION } from './constants.ts'
import type { TermInput } from './input.ts'
import { TermOutput } from './output.ts'
import { readIdentifier, readTerm } from './term-reader.ts'
import { writeTerm } from './term-writer.ts'
import type { Pid } from './terms.ts'

/**
 * Decodes an Erlang term as message data. The output of `writeData` round-trips exactly. Other terms map to the nearest
 * JavaScript value, as listed in the envelope README. Throws `ERR_MALFORMED`.
 */
export function readData(input: TermInput, level = 0): unknown {
  const tag = input.byte()
  switch (tag) {
    case Tag.smallInteger:
      return input.byte()
    case Tag.integer:
      return input.integer()
    case Tag.binary:
      return readBinary(input)
    case Tag.map:
      return readMap(input, input.deeper(level))
    case Tag.nil:
      return []
    case Tag.list:
      return readList(input, input.deeper(level))
    case Tag.smallTuple:
      return readTuple(input, input.byte(), input.deeper(level))
    case Tag.newFloat:
      return input.float()
    case Tag.smallBig:
      return readBig(input, input.byte())
    case Tag.largeBig:
      return readBig(input, input.word())
    case Tag.string:
      return Array.from(input.take(input.short()))
    case Tag.largeTuple:
      return readMany(input, input.word(), input.deeper(level))
    case Tag.float:
      return input.floatText()
    default:
      return readRare(input, tag, level)
  }
}

/** Strings up to this length use the string cache. Chosen by measurement. */
const SHORT = 32

function readBinary(input: TermInput): string | Uint8Array {
  return readText(input) ?? input.take(input.word())
}

/** Reads a binary as a string. Returns undefined without advancing if it is not valid UTF-8. */
function readText(input: TermInput): string | undefined {
  const length = input.word()
  const from = input.skip(length)
  const { bytes, position } = input
  const recent = length <= SHORT ? cachedString(bytes, from, position) : undefined
  if (recent !== undefined) return recent
  if (isUtf8(bytes.subarray(from, position))) return Buffer.prototype.utf8Slice.call(bytes, from, position)
  input.position = from - 4
  return undefined
}

/** A zero as the most significant byte marks a bigint, however small the value. */
function readBig(input: TermInput, length: number): number | bigint {
  const value = input.big(length)
  return input.bytes[input.position - 1] === 0 ? BigInt(value) : value
}

function readMany(input: TermInput, count: number, level: number): unknown[] {
  const items: unknown[] = []
  for (let i = input.count(count); i > 0; i--) items.push(readData(input, level))
  return trimList(items, input.limit)
}

function readList(input: TermInput, level: number): unknown {
  const start = input.position - 1
  const items = readMany(input, input.word(), level)
  if (input.bytes[input.position] === Tag.nil) {
    input.position++
    return items
  }
  const tail = input.bytes[input.position]
  if (tail === Tag.list || tail === Tag.string) return items.concat(readData(input, level))
  return readForeign(input, start, level)
}

function readMap(input: TermInput, level: number): unknown {
  const members: Record<string, unknown> = {}
  const size = input.count(input.word(), 2)
  for (let left = size; left > 0; left--) {
    const key = readKey(input)
    if (key === undefined) return readOtherKeys(input, members, left, level)
    const value = readData(input, level)
    if (size === 1 && key === TYPED_ARRAY_KEY) return typedArrayOf(value) ?? { [key]: value }
    if (key === '__proto__') Object.defineProperty(members, key, { value, ...OWN })
    else members[key] = value
  }
  return members
}

/** Erlang sends the bytes back as a plain binary, which was read as a string if it happens to be valid UTF-8. */
function typedArrayOf(body: unknown): unknown {
  return readTypedArray(isPair(body) && typeof body[1] === 'string' ? [body[0], Buffer.from(body[1])] : body)
}

const OWN = { enumerable: true, configurable: true, writable: true } as const

/** Returns undefined without advancing if the key is neither a string nor an atom. */
function readKey(input: TermInput): string | undefined {
  const start = input.position
  const tag = input.byte()
  const key = tag === Tag.binary ? readText(input) : input.atom(tag)
  if (key === undefined) input.position = start
  return key
}

function readOtherKeys(input: TermInput, members: object, left: number, level: number): unknown {
  const map = new Map<unknown, unknown>(Object.entries(members))
  for (; left > 0; left--) map.set(readData(input, level), readData(input, level))
  return map
}

function readTuple(input: TermInput, arity: number, level: number): unknown {
  const start = input.position
  const name = arity === 2 ? input.atom(input.byte()) : undefined
  if (name?.charCodeAt(0) === 0x24) return tagged(name, readData(input, level))
  input.position = start
  return readMany(input, arity, level)
}

const NUMBERS: Record<string, number> = { NaN: Number.NaN, Infinity, '-Infinity': -Infinity }

/** The range of a `Date`, in ms on either side of 1970. */
const LAST_DATE = 8.64e15

/** Decodes a tagged tuple. An unknown tag or mismatched value yields an array, like any other tuple. */
function tagged(name: string, value: unknown): unknown {
  if (name === '$date' && typeof value === 'number' && Math.abs(value) <= LAST_DATE) return new Date(value)
  if (name === '$set' && Array.isArray(value)) return new Set(value)
  if (name === '$map' && Array.isArray(value) && value.every(isPair)) return new Map(value)
  if (name === '$number' && typeof value === 'string' && Object.hasOwn(NUMBERS, value)) return NUMBERS[value]
  if (name === '$bytes' && typeof value === 'string') return new Uint8Array(Buffer.from(value))
  if (name === '$bytes' && value instanceof Uint8Array) return value
  return [name, value]
}

function isPair(value: unknown): value is [unknown, unknown] {
  return Array.isArray(value) && value.length === 2
}

function readRare(input: TermInput, tag: number, level: number): unknown {
  const start = input.position - 1
  const name = input.atom(tag)
  if (name !== undefined) return atomOf(name)
  if (tag === Tag.bitBinary) return readBits(input, start, level)
  if (tag === Tag.newPid || tag === Tag.pid) return { $pid: pidText(readIdentifier(input, tag) as Pid) }
  return readForeign(input, start, level)
}

function atomOf(name: string): unknown {
  switch (name) {
    case 'true':
      return true
    case 'false':
      return false
    case 'nil':
    case 'null':
      return null
    case 'undefined':
      return undefined
    default:
      return name
  }
}

function readBits(input: TermInput, start: number, level: number): unknown {
  const length = input.word()
  const bits = input.byte()
  return bits === 8 || (bits === 0 && length === 0) ? input.take(length) : readForeign(input, start, level)
}

/** Returns a term without a JavaScript equivalent as `term_to_binary` bytes, so that it can be sent back. */
function readForeign(input: TermInput, start: number, level: number): { $term: Uint8Array } {
  input.position = start
  const out = new TermOutput()
  out.begin()
  out.byte(VERSION)
  writeTerm(out, readTerm(input, level))
  return { $term: out.end() }
}

/** Formats node, id, serial and creation as a send target, such as `<shop@127.0.0.1.85.0.1734510000>`. */
function pidText({ node, id, serial, creation }: Pid): string {
  return `<${node}.${id}.${serial}.${creation}>`
}
