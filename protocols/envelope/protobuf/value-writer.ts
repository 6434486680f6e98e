import { twosComplement } from '../bytes/twos-complement.ts'
import { isBytes, Kind, MAX_DEPTH } from '../values/kinds.ts'
import { plainForm } from '../values/plain-form.ts'
import { isTypedArray, tagTypedArray } from '../values/typed-arrays.ts'
import type { BackwardWriter } from './backward-writer.ts'
import * as tags from './tags.ts'

/**
 * Encoder for `Value` in value.proto, which validates and writes in one pass. Its output matches that of Protobuf
 * libraries. The writer of `protons-runtime` allocates an object for each field, and takes five to seven times as long.
 */

/** V8 treats local bindings as constants, whereas it reloads an imported binding at each use. */
const { BIGINT, BOOLEAN, BYTES, DATE, FIRST, INTEGER, INTEGERS, LIST, MAP } = tags
const { NULL, NUMBER, NUMBERS, OBJECT, SECOND, SET, TEXT, UNDEFINED } = tags

/** Thrown for an unsupported value. `writeValue` catches it and finds the path. */
const REFUSED = new Error('refused')

/** Throws `ERR_UNREPRESENTABLE`, whose path starts with `root`. */
export function writeValue(out: BackwardWriter, value: unknown, root?: string): void {
  const before = out.length
  try {
    write(out, value, 0)
  } catch {
    const plain = plainForm(value, Kind.loneSurrogate, 'Protobuf', root)
    out.back(before)
    writeValue(out, plain, root)
  }
}

function write(out: BackwardWriter, value: unknown, level: number): void {
  switch (typeof value) {
    case 'string':
      if (!out.text(value, TEXT)) throw REFUSED
      break
    case 'number':
      writeNumber(out, value)
      break
    case 'boolean':
      out.boolean(value, BOOLEAN)
      break
    case 'object':
      if (value === null) out.boolean(true, NULL)
      else writeObject(out, value, level)
      break
    case 'undefined':
      out.boolean(true, UNDEFINED)
      break
    case 'bigint':
      out.bytes(twosComplement(value), BIGINT)
      break
    default:
      throw REFUSED
  }
}

function writeNumber(out: BackwardWriter, value: number): void {
  if (isInteger(value)) {
    out.integer(value)
    out.tag(INTEGER)
  } else {
    out.double(value)
    out.tag(NUMBER)
  }
}

function isInteger(value: number): boolean {
  return (value | 0) === value && (value !== 0 || 1 / value > 0)
}

function writeObject(out: BackwardWriter, value: object, level: number): void {
  if (level >= MAX_DEPTH) throw REFUSED
  const before = out.length
  const prototype = Object.getPrototypeOf(value)
  if (prototype === Object.prototype || prototype === null) {
    writeMembers(out, value as Record<string, unknown>, level)
    out.close(before, OBJECT)
  } else if (prototype === Array.prototype && Array.isArray(value)) {
    out.close(before, writeList(out, value, level))
  } else if (isBytes(value)) {
    out.bytes(value, BYTES)
  } else if (prototype === Date.prototype) {
    const ms = (value as Date).getTime()
    if (Number.isNaN(ms)) throw REFUSED
    out.double(ms)
    out.tag(DATE)
  } else if (prototype === Map.prototype) {
    writeEntries(out, [...(value as Map<unknown, unknown>)], level)
    out.close(before, MAP)
  } else if (prototype === Set.prototype) {
    writeItems(out, [...(value as Set<unknown>)], level)
    out.close(before, SET)
  } else if (isTypedArray(value)) {
    writeObject(out, tagTypedArray(value), level)
  } else {
    throw REFUSED
  }
}

function writeMembers(out: BackwardWriter, value: Record<string, unknown>, level: number): void {
  const names = Object.keys(value)
  for (let i = names.length - 1; i >= 0; i--) writePart(out, value[names[i]!], SECOND, level)
  for (let i = names.length - 1; i >= 0; i--) if (!out.text(names[i]!, FIRST)) throw REFUSED
}

function writeEntries(out: BackwardWriter, entries: readonly [unknown, unknown][], level: number): void {
  for (let i = entries.length - 1; i >= 0; i--) writePart(out, entries[i]![1], SECOND, level)
  for (let i = entries.length - 1; i >= 0; i--) writePart(out, entries[i]![0], FIRST, level)
}

function writeItems(out: BackwardWriter, items: readonly unknown[], level: number): void {
  for (let i = items.length - 1; i >= 0; i--) {
    const item = items[i]
    // Sparse arrays are not supported.
    if (item === undefined && !(i in items)) throw REFUSED
    writePart(out, item, FIRST, level)
  }
}

function writePart(out: BackwardWriter, part: unknown, tag: number, level: number): void {
  const before = out.length
  write(out, part, level + 1)
  out.close(before, tag)
}

/** Writes a list, packed if it holds only numbers. Returns the tag to use. */
function writeList(out: BackwardWriter, items: readonly unknown[], level: number): number {
  const kind = kindOf(items)
  if (kind === LIST) {
    writeItems(out, items, level)
    return kind
  }
  const before = out.length
  if (kind === INTEGERS) for (let i = items.length - 1; i >= 0; i--) out.integer(items[i] as number)
  else for (let i = items.length - 1; i >= 0; i--) out.double(items[i] as number)
  out.close(before, FIRST)
  return kind
}

function kindOf(items: readonly unknown[]): number {
  let kind = items.length === 0 ? LIST : INTEGERS
  for (let i = 0; i < items.length; i++) {
    const item = items[i]
    if (typeof item !== 'number') return LIST
    if (!isInteger(item)) kind = NUMBERS
  }
  return kind
}
