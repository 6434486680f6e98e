import { MeshError } from '../../errors.ts'
import { MAX_WIRE_DEPTH } from '../values/kinds.ts'

/**
 * Heap bytes per decoded value, measured on 64-bit V8 and including the slot that refers to the value. The contents of
 * strings and byte arrays are left out, because the encoded size already bounds them.
 */
export const Cost = {
  /** A small integer, a boolean, null, or a string of at most one byte. */
  slot: 8,
  /** Any other number. It takes 8 bytes in a list of numbers and 24 elsewhere. */
  number: 16,
  text: 32,
  list: 56,
  object: 64,
  /** An entry of a Map, or of an object so large that V8 stores it as a hash table. */
  entry: 40,
  /** A key that gives its object a shape that no earlier object had. */
  shape: 128,
  /** A byte array, Date, Map, Set or Erlang identifier. */
  instance: 160
} as const

/**
 * No byte of any format costs more. The worst case is a list of `{ "999": 0 }`, which takes six bytes of MessagePack
 * per object and makes V8 reserve 1,516 slots.
 */
export const MAX_COST_PER_BYTE = 2_100

/** Leaves room for the envelopes of CloudEvents and JSON-RPC. */
const MAX_LEVELS = MAX_WIRE_DEPTH + 16
/** V8 keeps objects with more keys as hash tables: when they are built key by key, and always. */
const FAST_KEYS = 16
const SHAPED_KEYS = 128
/** V8 stores integer keys in an array, unless a key lies this far beyond its end or the array gets this long. */
const MAX_INDEX_GAP = 1_024
const MAX_INDEX_SLOTS = 5_000
const SHAPE_SLOTS = 4_096

/** Adds up the memory that a scanned value would take. It throws as soon as the limit or the depth is exceeded. */
export class Meter {
  size = 0
  readonly #limit: number
  #level = 0
  /** For each open container: a hash of its keys so far, their number, and the slots reserved for integer keys. */
  readonly #shape: number[] = [0]
  readonly #keys: number[] = [0]
  readonly #slots: number[] = [0]
  /** A direct-mapped cache of the shapes seen. */
  readonly #shapes = new Int32Array(SHAPE_SLOTS)

  constructor(limit: number) {
    this.#limit = limit
  }

  add(cost: number): void {
    this.size += cost
    if (this.size > this.#limit) throw tooLarge(this.#limit)
  }

  text(length: number): void {
    this.add(length > 1 ? Cost.text : Cost.slot)
  }

  open(cost: number): void {
    const level = ++this.#level
    if (level > MAX_LEVELS) throw new MeshError('ERR_MALFORMED', `the data has more than ${MAX_WIRE_DEPTH} levels`)
    this.#shape[level] = this.#keys[level] = this.#slots[level] = 0
    this.add(cost)
  }

  close(): void {
    if (this.#level > 0) this.#level--
  }

  /** Counts `bytes[from, to)` as the next key of the innermost container. */
  key(bytes: Uint8Array, from: number, to: number): void {
    const index = indexOf(bytes, from, to)
    if (index >= 0) this.#index(index)
    else if (++this.#keys[this.#level]! > SHAPED_KEYS) this.add(Cost.entry + Cost.text)
    else this.#name(bytes, from, to)
  }

  #name(bytes: Uint8Array, from: number, to: number): void {
    const level = this.#level
    // FNV-1a, continued from the previous key.
    let shape = Math.imul(this.#shape[level]! ^ 0x811c9dc5, 0x01000193)
    for (let at = from; at < to; at++) shape = Math.imul(shape ^ bytes[at]!, 0x01000193)
    this.#shape[level] = shape
    const slot = (shape ^ (shape >>> 16)) & (SHAPE_SLOTS - 1)
    if (this.#shapes[slot] !== shape) this.add(Cost.shape)
    else if (this.#keys[level]! > FAST_KEYS) this.add(Cost.entry)
    this.#shapes[slot] = shape
  }

  #index(index: number): void {
    const slots = this.#slots[this.#level]!
    if (index < slots) return
    const grown = Math.floor(1.5 * (index + 1)) + 16
    if (index - slots < MAX_INDEX_GAP && grown <= MAX_INDEX_SLOTS) {
      this.#slots[this.#level] = grown
      this.add(Cost.slot * (grown - slots))
    } else this.add(++this.#keys[this.#level]! === 1 ? Cost.instance : Cost.entry)
  }
}

/** Returns the value of a key of up to nine digits, or -1. */
function indexOf(bytes: Uint8Array, from: number, to: number): number {
  if (to === from || to - from > 9 || (bytes[from] === 0x30 && to - from > 1)) return -1
  let index = 0
  for (let at = from; at < to; at++) {
    const digit = bytes[at]! - 0x30
    if (!(digit >= 0 && digit <= 9)) return -1
    index = index * 10 + digit
  }
  return index
}

function tooLarge(limit: number): MeshError {
  return new MeshError(
    'ERR_MESSAGE_TOO_LARGE',
    `The data has too many values: decoding it would take more than ${limit} bytes of memory (limits.decodedBytes). ` +
      'Send it in smaller parts, or raise the heap of the receiver (--max-old-space-size). ' +
      'The limit is an eighth of the heap by default, and can be set to a quarter.',
    { details: { key: 'limits.decodedBytes', limit } }
  )
}
