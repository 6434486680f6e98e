import { isUtf8 } from 'node:buffer'
import { Tag } from '../erlang-term/constants.ts'
import type { TermInput } from '../erlang-term/input.ts'
import { readTerm } from '../erlang-term/term-reader.ts'
import { Cost, type Meter } from './meter.ts'

/** Measures the next term and moves `input` past it. Throws `ERR_MALFORMED`. */
export function measureTerm(input: TermInput, meter: Meter): void {
  const tag = input.byte()
  const size = textSize(input, tag)
  if (size >= 0) {
    input.skip(size)
    // A binary that is not text becomes a byte array.
    if (tag === Tag.binary && !mayBeText(input, size)) meter.add(Cost.instance)
    else meter.text(size)
  } else if (!measureNumber(input, tag, meter) && !measureContainer(input, tag, meter)) measureOther(input, tag, meter)
}

/** Reads the length of a binary or an atom. Returns -1 for any other tag. */
function textSize(input: TermInput, tag: number): number {
  if (tag === Tag.binary) return input.word()
  if (tag === Tag.smallAtom || tag === Tag.smallAtomUtf8) return input.byte()
  return tag === Tag.atom || tag === Tag.atomUtf8 ? input.short() : -1
}

function mayBeText({ bytes, position }: TermInput, size: number): boolean {
  for (let at = position - size; at < position; at++) {
    if (bytes[at]! >= 0x80) return isUtf8(bytes.subarray(at, position))
  }
  return true
}

function measureNumber(input: TermInput, tag: number, meter: Meter): boolean {
  if (tag === Tag.smallInteger || tag === Tag.atomCacheRef) input.skip(1)
  else if (tag === Tag.integer) input.skip(4)
  else if (tag === Tag.newFloat) input.skip(8)
  else if (tag === Tag.smallBig) input.skip(input.byte() + 1)
  else if (tag === Tag.largeBig) input.skip(input.word() + 1)
  else return false
  meter.add(tag === Tag.smallInteger || tag === Tag.integer || tag === Tag.atomCacheRef ? Cost.slot : Cost.number)
  return true
}

function measureContainer(input: TermInput, tag: number, meter: Meter): boolean {
  switch (tag) {
    case Tag.nil:
      meter.add(Cost.list)
      return true
    case Tag.string: {
      const length = input.short()
      input.skip(length)
      meter.add(Cost.list + length * Cost.slot)
      return true
    }
    case Tag.smallTuple:
    case Tag.largeTuple:
      measureMany(input, tag === Tag.smallTuple ? input.byte() : input.word(), meter)
      meter.close()
      return true
    case Tag.list:
      measureMany(input, input.word(), meter)
      if (input.bytes[input.position] === Tag.nil) input.skip(1)
      else measureTerm(input, meter)
      meter.close()
      return true
    case Tag.map:
      measureMap(input, meter)
      return true
    default:
      return false
  }
}

/** Leaves the container open. */
function measureMany(input: TermInput, count: number, meter: Meter): void {
  meter.open(Cost.list)
  for (let i = 0; i < count; i++) measureTerm(input, meter)
}

function measureMap(input: TermInput, meter: Meter): void {
  meter.open(Cost.object)
  for (let left = input.word(), isMap = false; left > 0; left--) {
    const start = input.position
    const tag = input.byte()
    const size = textSize(input, tag)
    if (size >= 0) meter.key(input.bytes, input.skip(size), input.position)
    else if (tag === Tag.atomCacheRef) {
      const key = Buffer.from(input.atom(tag)!)
      meter.key(key, 0, key.length)
    } else {
      // Any other key turns the object into a Map.
      meter.add(isMap ? Cost.entry : Cost.instance)
      isMap = true
      input.position = start
      measureTerm(input, meter)
    }
    measureTerm(input, meter)
  }
  meter.close()
}

/** The size, arity, checksum and index of a fun. */
const FUN_HEAD_BYTES = 25
/** The module, old index, old checksum and creator of a fun. */
const FUN_TERMS = 4

/** Identifiers, bitstrings and funs become an object that holds text or bytes. */
function measureOther(input: TermInput, tag: number, meter: Meter): void {
  meter.add(Cost.object + Cost.instance)
  if (tag === Tag.newFun) {
    input.skip(FUN_HEAD_BYTES)
    measureMany(input, input.word() + FUN_TERMS, meter)
    meter.close()
    return
  }
  // The remaining terms contain no others, so they are cheap to read. The reader rejects unknown tags.
  input.position--
  readTerm(input)
}
