import { MAX_WIRE_DEPTH } from '../values/kinds.ts'
import { MAX_ATOM, MAX_STRING, MAX_WORDS, Tag } from './constants.ts'
import { type TermOutput, unwritable } from './output.ts'
import { Atom, BitString, Export, Float, Fun, ImproperList, Pid, Port, Reference, type Term, Tuple } from './terms.ts'

/** Writes a term like `term_to_binary(Term, [{minor_version, 2}])`, without the version byte. */
export function writeTerm(out: TermOutput, term: Term, level = 0): void {
  switch (typeof term) {
    case 'number':
      writeNumber(out, term)
      break
    case 'bigint':
      writeBig(out, term)
      break
    case 'boolean':
      out.atom(term ? 'true' : 'false')
      break
    case 'string':
      out.text(term)
      break
    case 'object':
      if (level > MAX_WIRE_DEPTH) throw unwritable(`more than ${MAX_WIRE_DEPTH} levels`)
      writeObject(out, term, level + 1)
      break
    default:
      throw unwritable(`a ${typeof term}`)
  }
}

function writeNumber(out: TermOutput, value: number): void {
  if (value - value !== 0) throw unwritable(String(value))
  if (Number.isSafeInteger(value) && !Object.is(value, -0)) out.integer(value)
  else out.float(value)
}

function writeBig(out: TermOutput, value: bigint): void {
  if (value <= Number.MAX_SAFE_INTEGER && value >= Number.MIN_SAFE_INTEGER) out.integer(Number(value))
  else out.big(value)
}

function writeObject(out: TermOutput, term: Exclude<Term, number | bigint | boolean | string>, level: number): void {
  if (term instanceof Atom) writeAtom(out, term.name)
  else if (term instanceof Tuple) writeTuple(out, term.elements, level)
  else if (term instanceof Uint8Array) writeBinary(out, term)
  else if (term instanceof Map) writeMap(out, term, level)
  else if (Array.isArray(term)) writeList(out, term, level)
  else if (term instanceof Float) out.float(term.value)
  else if (term instanceof ImproperList) writeItems(out, term.items, term.tail, level)
  else if (term instanceof BitString) writeBits(out, term)
  else if (term instanceof Pid) writePid(out, term)
  else if (term instanceof Reference) writeReference(out, term)
  else if (term instanceof Port) writePort(out, term)
  else if (term instanceof Export) writeExport(out, term)
  else if (term instanceof Fun) writeFun(out, term, level)
  else throw unwritable('an object of an unsupported class')
}

export function writeAtom(out: TermOutput, name: string): void {
  if (name.length > MAX_ATOM && [...name].length > MAX_ATOM) throw unwritable(`an atom of ${name.length} characters`)
  out.atom(name)
}

export function writeTupleHead(out: TermOutput, arity: number): void {
  if (arity > 255) {
    out.head(Tag.largeTuple, arity)
  } else {
    out.byte(Tag.smallTuple)
    out.byte(arity)
  }
}

function writeTuple(out: TermOutput, elements: readonly Term[], level: number): void {
  writeTupleHead(out, elements.length)
  for (const element of elements) writeTerm(out, element, level)
}

function writeBinary(out: TermOutput, bytes: Uint8Array): void {
  out.head(Tag.binary, bytes.length)
  out.raw(bytes)
}

function writeBits(out: TermOutput, { bytes, bits }: BitString): void {
  out.head(Tag.bitBinary, bytes.length)
  out.byte(bits)
  out.raw(bytes)
}

function writeMap(out: TermOutput, map: ReadonlyMap<Term, Term>, level: number): void {
  out.head(Tag.map, map.size)
  for (const [key, value] of map) {
    writeTerm(out, key, level)
    writeTerm(out, value, level)
  }
}

function writeList(out: TermOutput, items: readonly Term[], level: number): void {
  if (items.length === 0) out.byte(Tag.nil)
  else if (items.length <= MAX_STRING && items.every(isByte)) writeString(out, items as number[])
  else writeItems(out, items, [], level)
}

function writeString(out: TermOutput, bytes: readonly number[]): void {
  out.byte(Tag.string)
  out.byte(bytes.length >>> 8)
  out.byte(bytes.length)
  for (const byte of bytes) out.byte(byte)
}

function isByte(term: Term): boolean {
  return typeof term === 'number' && (term & 0xff) === term && !Object.is(term, -0)
}

function writeItems(out: TermOutput, items: readonly Term[], tail: Term, level: number): void {
  out.head(Tag.list, items.length)
  for (const item of items) writeTerm(out, item, level)
  writeTerm(out, tail, level)
}

export function writePid(out: TermOutput, { node, id, serial, creation }: Pid): void {
  out.byte(Tag.newPid)
  writeAtom(out, node)
  out.word(id)
  out.word(serial)
  out.word(creation)
}

function writeReference(out: TermOutput, { node, creation, words }: Reference): void {
  if (words.length > MAX_WORDS) throw unwritable(`a reference of ${words.length} words`)
  out.byte(Tag.newerReference)
  out.byte(0)
  out.byte(words.length)
  writeAtom(out, node)
  out.word(creation)
  for (const word of words) out.word(word)
}

function writePort(out: TermOutput, { node, id, creation }: Port): void {
  const high = Number(id >> 32n)
  out.byte(high === 0 ? Tag.newPort : Tag.v4Port)
  writeAtom(out, node)
  if (high !== 0) out.word(high)
  out.word(Number(id & 0xffff_ffffn))
  out.word(creation)
}

function writeExport(out: TermOutput, { module, name, arity }: Export): void {
  out.byte(Tag.export)
  writeAtom(out, module)
  writeAtom(out, name)
  out.integer(arity)
}

function writeFun(out: TermOutput, fun: Fun, level: number): void {
  const before = out.written
  out.head(Tag.newFun, 0)
  out.byte(fun.arity)
  out.raw(fun.unique)
  out.word(fun.index)
  out.word(fun.environment.length)
  writeAtom(out, fun.module)
  out.integer(fun.oldIndex)
  out.integer(fun.oldUnique)
  writePid(out, fun.creator)
  for (const term of fun.environment) writeTerm(out, term, level)
  out.patch(before + 1, out.written - before - 1)
}
