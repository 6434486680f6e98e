import { MAX_WORDS, Tag } from './constants.ts'
import { malformed, type TermInput } from './input.ts'
import { Atom, BitString, Export, Float, Fun, ImproperList, Pid, Port, Reference, type Term, Tuple } from './terms.ts'

/** Reads one Erlang term in any encoding that OTP still accepts. Throws `ERR_MALFORMED`. */
export function readTerm(input: TermInput, level = 0): Term {
  const tag = input.byte()
  switch (tag) {
    case Tag.smallInteger:
      return input.byte()
    case Tag.integer:
      return input.integer()
    case Tag.smallBig:
      return input.big(input.byte())
    case Tag.largeBig:
      return input.big(input.word())
    case Tag.newFloat:
      return floatOf(input.float())
    case Tag.float:
      return floatOf(input.floatText())
    case Tag.binary:
      return input.take(input.word())
    case Tag.bitBinary:
      return readBits(input)
    case Tag.nil:
      return []
    case Tag.string:
      return Array.from(input.take(input.short()))
    case Tag.list:
      return readList(input, input.deeper(level))
    case Tag.smallTuple:
      return new Tuple(readMany(input, input.byte(), input.deeper(level)))
    case Tag.largeTuple:
      return new Tuple(readMany(input, input.word(), input.deeper(level)))
    case Tag.map:
      return readMap(input, input.deeper(level))
    case Tag.newFun:
      return readFun(input, input.deeper(level))
    case Tag.export:
      return new Export(readAtom(input), readAtom(input), readSmall(input))
    default:
      return readIdentifier(input, tag) ?? atomOf(input.atom(tag), tag)
  }
}

/** Wraps integral floats. This includes -0, which would become 0 as a Map key. */
function floatOf(value: number): Term {
  return Number.isSafeInteger(value) ? new Float(value) : value
}

function atomOf(name: string | undefined, tag: number): Term {
  if (name === undefined) throw malformed(`the tag ${tag}`)
  return name === 'true' ? true : name === 'false' ? false : new Atom(name)
}

function readAtom(input: TermInput): string {
  const tag = input.byte()
  const name = input.atom(tag)
  if (name === undefined) throw malformed(`the tag ${tag} where an atom should be`)
  return name
}

export function readSmall(input: TermInput): number {
  const tag = input.byte()
  if (tag === Tag.smallInteger) return input.byte()
  if (tag === Tag.integer) return input.integer()
  throw malformed(`the tag ${tag} where a small integer should be`)
}

function readMany(input: TermInput, count: number, level: number): Term[] {
  const terms: Term[] = []
  for (let i = input.count(count); i > 0; i--) terms.push(readTerm(input, level))
  return terms
}

function readBits(input: TermInput): Term {
  const length = input.word()
  const bits = input.byte()
  if (bits > 8 || (bits === 0) !== (length === 0)) throw malformed(`a last byte of ${bits} bits`)
  const bytes = input.take(length)
  return bits === 8 || length === 0 ? bytes : new BitString(bytes, bits)
}

function readList(input: TermInput, level: number): Term {
  const items = readMany(input, input.word(), level)
  const tail = readTerm(input, level)
  return Array.isArray(tail) ? items.concat(tail) : new ImproperList(items, tail)
}

function readMap(input: TermInput, level: number): Term {
  const map = new Map<Term, Term>()
  for (let i = input.count(input.word(), 2); i > 0; i--) map.set(readTerm(input, level), readTerm(input, level))
  return map
}

function readFun(input: TermInput, level: number): Term {
  const end = input.position + input.word()
  const arity = input.byte()
  const unique = input.take(16)
  const index = input.word()
  const free = input.word()
  const module = readAtom(input)
  const [oldIndex, oldUnique] = [readSmall(input), readSmall(input)]
  const creator = readTerm(input, level)
  if (!(creator instanceof Pid)) throw malformed('a fun without a creator pid')
  const environment = readMany(input, free, level)
  if (input.position !== end) throw malformed('a fun with an incorrect size')
  return new Fun({ module, arity, unique, index, oldIndex, oldUnique, creator, environment })
}

/** Reads a pid, port or reference, or returns undefined for another tag. Legacy encodings have a one-byte creation. */
export function readIdentifier(input: TermInput, tag: number): Pid | Port | Reference | undefined {
  switch (tag) {
    case Tag.newPid:
      return new Pid(readAtom(input), input.word(), input.word(), input.word())
    case Tag.pid:
      return new Pid(readAtom(input), input.word(), input.word(), input.byte())
    case Tag.newPort:
      return new Port(readAtom(input), BigInt(input.word()), input.word())
    case Tag.port:
      return new Port(readAtom(input), BigInt(input.word()), input.byte())
    case Tag.v4Port:
      return new Port(readAtom(input), (BigInt(input.word()) << 32n) | BigInt(input.word()), input.word())
    case Tag.newerReference:
    case Tag.newReference:
      return readReference(input, tag)
    default:
      return undefined
  }
}

function readReference(input: TermInput, tag: number): Reference {
  const length = input.short()
  if (length === 0 || length > MAX_WORDS) throw malformed(`a reference of ${length} words`)
  const node = readAtom(input)
  const creation = tag === Tag.newerReference ? input.word() : input.byte()
  return new Reference(
    node,
    creation,
    Array.from({ length }, () => input.word())
  )
}
