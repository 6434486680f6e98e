/** Encodes message data as Erlang terms. The envelope README lists the mapping. */

import { isBytes, MAX_DEPTH } from '../values/kinds.ts'
import { isTypedArray, tagTypedArray } from '../values/typed-arrays.ts'
import { Tag } from './constants.ts'
import type { TermOutput } from './output.ts'

/** Thrown for an unsupported value. `refuse` in values/kinds.ts then finds its path and reports it. */
export const NOT_DATA: unique symbol = Symbol('not data')

/** Writes a value in a single pass. Accepts exactly the values that `survey` in values/kinds.ts accepts. */
export function writeData(out: TermOutput, value: unknown, level = 0): void {
  switch (typeof value) {
    case 'string':
      out.text(value)
      break
    case 'number':
      writeNumber(out, value)
      break
    case 'boolean':
      out.raw(value ? TRUE : FALSE)
      break
    case 'object':
      if (value === null) out.raw(NIL)
      else writeObject(out, value, level)
      break
    case 'undefined':
      out.raw(UNDEFINED)
      break
    case 'bigint':
      writeBigint(out, value)
      break
    default:
      throw NOT_DATA
  }
}

function writeNumber(out: TermOutput, value: number): void {
  if (value - value !== 0) {
    writeTag(out, '$number')
    out.text(String(value))
  } else if (Number.isSafeInteger(value) && (value !== 0 || 1 / value > 0)) {
    out.integer(value)
  } else {
    out.float(value)
  }
}

/** A bigint in the safe integer range gets a leading zero byte, so that it is decoded as a bigint again. */
function writeBigint(out: TermOutput, value: bigint): void {
  out.big(value, value <= Number.MAX_SAFE_INTEGER && value >= Number.MIN_SAFE_INTEGER ? 1 : 0)
}

function writeObject(out: TermOutput, value: object, level: number): void {
  if (level >= MAX_DEPTH) throw NOT_DATA
  const prototype = Object.getPrototypeOf(value)
  if (prototype === Object.prototype || prototype === null) writeMembers(out, value as Members, level + 1)
  else if (prototype === Array.prototype && Array.isArray(value)) writeItems(out, value, level + 1)
  else if (isBytes(value)) writeBytes(out, value)
  else if (prototype === Date.prototype) writeDate(out, value as Date)
  else if (prototype === Map.prototype) writeMap(out, value as Map<unknown, unknown>, level + 1)
  else if (prototype === Set.prototype) writeSet(out, value as Set<unknown>, level + 1)
  else if (isTypedArray(value)) writeMembers(out, tagTypedArray(value), level + 1)
  else throw NOT_DATA
}

type Members = Record<string, unknown>

function writeMembers(out: TermOutput, value: Members, level: number): void {
  if (out.marked?.(out, value, level)) return
  const start = out.written
  out.head(Tag.map, 0)
  let count = 0
  const all = !inheritsMembers()
  for (const key in value) {
    if (!all && !Object.hasOwn(value, key)) continue
    out.text(key)
    writeData(out, value[key], level)
    count++
  }
  out.patch(start + 1, count)
}

const PLAIN = {}

/**
 * Whether `Object.prototype` has enumerable properties. `hasOwn` on every key would cost more than writing a short key.
 */
function inheritsMembers(): boolean {
  for (const _ in PLAIN) return true
  return false
}

function writeItems(out: TermOutput, items: readonly unknown[], level: number): void {
  const { length } = items
  if (length > 0) out.head(Tag.list, length)
  for (let i = 0; i < length; i++) {
    const item = items[i]
    if (item === undefined && !(i in items)) throw NOT_DATA
    writeData(out, item, level)
  }
  out.byte(Tag.nil)
}

/** Writes a bitstring of whole bytes. Erlang sees an ordinary binary, but `readData` can tell it from a string. */
function writeBytes(out: TermOutput, bytes: Uint8Array): void {
  out.head(Tag.bitBinary, bytes.length)
  out.byte(bytes.length === 0 ? 0 : 8)
  out.raw(bytes)
}

function writeDate(out: TermOutput, date: Date): void {
  const time = date.getTime()
  if (Number.isNaN(time)) throw NOT_DATA
  writeTag(out, '$date')
  out.integer(time)
}

function writeMap(out: TermOutput, map: ReadonlyMap<unknown, unknown>, level: number): void {
  if (out.marked?.(out, map, level)) return
  writeTag(out, '$map')
  const start = out.written
  if (map.size > 0) out.head(Tag.list, 0)
  let count = 0
  for (const [key, value] of map) {
    out.raw(PAIR)
    writeData(out, key, level)
    writeData(out, value, level)
    count++
  }
  if (count > 0) out.patch(start + 1, count)
  out.byte(Tag.nil)
}

function writeSet(out: TermOutput, set: ReadonlySet<unknown>, level: number): void {
  writeTag(out, '$set')
  writeItems(out, [...set], level)
}

/** Writes the tuple header and `Name` of `{Name, Value}`. */
function writeTag(out: TermOutput, name: '$date' | '$map' | '$set' | '$number'): void {
  out.raw(PAIR)
  out.atom(name)
}

const PAIR = Uint8Array.of(Tag.smallTuple, 2)
const TRUE = atom('true')
const FALSE = atom('false')
const NIL = atom('nil')
const UNDEFINED = atom('undefined')

function atom(name: string): Uint8Array {
  return Uint8Array.of(Tag.smallAtomUtf8, name.length, ...Buffer.from(name))
}
