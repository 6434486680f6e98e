/**
 * JavaScript representations of Erlang terms. Each term has exactly one form, so `encodeTerm` turns the result of
 * `decodeTerm` back into the same bytes:
 *
 * | term | value |
 * |---|---|
 * | integer | whole `number` of 53 bits, `bigint` beyond |
 * | float | any other finite `number`; `Float` where the number is whole, since 1.0 is not 1 |
 * | `true`, `false` | `boolean` |
 * | any other atom | `Atom` |
 * | binary, bitstring | `Uint8Array`, `BitString` |
 * | list, improper list | `Array`, `ImproperList` |
 * | tuple, map | `Tuple`, `Map` in the order of the bytes |
 * | pid, port, reference | `Pid`, `Port`, `Reference` |
 * | `fun M:F/A`, any other fun | `Export`, `Fun` |
 *
 * `encodeTerm` also accepts a string, which it writes as a binary.
 */
export type Term =
  | number
  | bigint
  | boolean
  | string
  | Uint8Array
  | Float
  | Atom
  | BitString
  | readonly Term[]
  | ImproperList
  | Tuple
  | ReadonlyMap<Term, Term>
  | Pid
  | Port
  | Reference
  | Export
  | Fun

/** An atom of at most 255 characters. Atoms are not interned, so those received from a peer are garbage-collected. */
export class Atom {
  readonly name: string

  constructor(name: string) {
    this.name = name
  }
}

/** A float with an integral value, such as 1.0. */
export class Float {
  readonly value: number

  constructor(value: number) {
    this.value = value
  }
}

export class Tuple {
  readonly elements: readonly Term[]

  constructor(elements: readonly Term[]) {
    this.elements = elements
  }
}

/** `[a, b | Tail]`, where the tail is not a list. */
export class ImproperList {
  readonly items: readonly Term[]
  readonly tail: Term

  constructor(items: readonly Term[], tail: Term) {
    this.items = items
    this.tail = tail
  }
}

/** A bitstring that ends in a partial byte. Only the highest `bits` (1 to 7) of the last byte are used. */
export class BitString {
  readonly bytes: Uint8Array
  readonly bits: number

  constructor(bytes: Uint8Array, bits: number) {
    this.bytes = bytes
    this.bits = bits
  }
}

/** A process identifier. `creation` distinguishes the incarnations of a node. */
export class Pid {
  readonly node: string
  readonly id: number
  readonly serial: number
  readonly creation: number

  constructor(node: string, id: number, serial: number, creation: number) {
    this.node = node
    this.id = id
    this.serial = serial
    this.creation = creation
  }
}

export class Port {
  readonly node: string
  readonly id: bigint
  readonly creation: number

  constructor(node: string, id: bigint, creation: number) {
    this.node = node
    this.id = id
    this.creation = creation
  }
}

/** The result of `make_ref()`, or a process alias. */
export class Reference {
  readonly node: string
  readonly creation: number
  /** One to five words of 32 bits. */
  readonly words: readonly number[]

  constructor(node: string, creation: number, words: readonly number[]) {
    this.node = node
    this.creation = creation
    this.words = words
  }
}

/** `fun Module:Function/Arity` */
export class Export {
  readonly module: string
  readonly name: string
  readonly arity: number

  constructor(module: string, name: string, arity: number) {
    this.module = module
    this.name = name
    this.arity = arity
  }
}

/** A closure. It cannot be called from JavaScript, but it can be sent back. */
export class Fun {
  readonly module: string
  readonly arity: number
  /** The MD5 of its module's code. */
  readonly unique: Uint8Array
  readonly index: number
  readonly oldIndex: number
  readonly oldUnique: number
  readonly creator: Pid
  readonly environment: readonly Term[]

  constructor(fields: Omit<Fun, never>) {
    this.module = fields.module
    this.arity = fields.arity
    this.unique = fields.unique
    this.index = fields.index
    this.oldIndex = fields.oldIndex
    this.oldUnique = fields.oldUnique
    this.creator = fields.creator
    this.environment = fields.environment
  }
}
