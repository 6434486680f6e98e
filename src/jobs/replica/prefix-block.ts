/** The beginnings of a block of job ids, sorted and front-coded. */

import { ByteReader, ByteWriter } from '../../../protocols/envelope/bytes/bytes.ts'
import { MAX_ID_BYTES } from '../../../protocols/envelope/header/header-layout.ts'

/** The consecutive jobs in a block. A job's position among them is its slot. This is part of the snapshot format. */
export const BLOCK_SLOTS = 4_096
/** The code units that a key keeps beyond those that make it unique. Each makes a needless read less likely. */
const EXTRA_UNITS = 2
/** Bounds the size of a block: it stores this many code units for each id, and a reserve for long common prefixes. */
const UNITS_PER_ID = 32
const RESERVE_UNITS = 8 * MAX_ID_BYTES

/** The key of the entry that was read last. Readers are synchronous and never nested. */
const key = new Uint16Array(MAX_ID_BYTES)

/**
 * An entry is, in varints: twice its slot, plus 1 if the key is shorter than the id; the length that the key shares
 * with the previous key; its whole length; and its other UTF-16 code units.
 */
class EntryReader {
  slot = 0
  isTruncated = false
  shared = 0
  length = 0
  readonly #input: ByteReader

  constructor(bytes: Uint8Array) {
    this.#input = new ByteReader(bytes)
  }

  /** Returns false at the end. Throws `ERR_MALFORMED`. */
  next(): boolean {
    const input = this.#input
    if (input.done) return false
    const head = input.number(2 * BLOCK_SLOTS - 1)
    this.slot = head >> 1
    this.isTruncated = (head & 1) === 1
    this.shared = input.number(this.length)
    this.length = input.number(key.length, this.shared)
    for (let at = this.shared; at < this.length; at++) key[at] = input.number(0xffff)
    return true
  }
}

function startEntry(out: ByteWriter, slot: number, isTruncated: boolean, shared: number, length: number): void {
  out.number(2 * slot + Number(isTruncated))
  out.number(shared).number(length)
}

function commonLength(a: string, b: string): number {
  const end = Math.min(a.length, b.length)
  let at = 0
  while (at < end && a.charCodeAt(at) === b.charCodeAt(at)) at++
  return at
}

/**
 * A prefix filter without false negatives. An id's key is a beginning that no other id in the block has, or else the
 * whole id. A search therefore has at most one false positive, unless the block has reached its bound on size.
 */
export class PrefixBlock {
  #bytes: Uint8Array
  #entries: number
  /** The slots whose entries the next compaction removes. */
  #deleted: number[] = []

  private constructor(bytes: Uint8Array, entries: number) {
    this.#bytes = bytes
    this.#entries = entries
  }

  /** Takes the ids by slot. An empty id gets no entry. */
  static of(ids: readonly string[]): PrefixBlock {
    const slots = ids.map((_, slot) => slot).filter((slot) => ids[slot] !== '')
    slots.sort((a, b) => (ids[a]! < ids[b]! ? -1 : 1))
    const out = new ByteWriter(8 * slots.length)
    let room = RESERVE_UNITS
    for (let i = 0, withPrevious = 0, length = 0; i < slots.length; i++) {
      const id = ids[slots[i]!]!
      const withNext = i + 1 < slots.length ? commonLength(id, ids[slots[i + 1]!]!) : 0
      const shared = Math.min(withPrevious, length)
      room += UNITS_PER_ID
      length = Math.min(id.length, Math.max(withPrevious, withNext) + 1 + EXTRA_UNITS, shared + room)
      room -= length - shared
      startEntry(out, slots[i]!, length < id.length, shared, length)
      for (let at = shared; at < length; at++) out.number(id.charCodeAt(at))
      withPrevious = withNext
    }
    return new PrefixBlock(out.finish(), slots.length)
  }

  /** Throws `ERR_MALFORMED`. */
  static read(input: ByteReader): PrefixBlock {
    const block = new PrefixBlock(new Uint8Array(input.bytes(input.left)), 0)
    for (const entry = new EntryReader(block.#bytes); entry.next(); ) block.#entries++
    block.#deleted = Array.from({ length: input.number(block.#entries) }, () => input.number(BLOCK_SLOTS - 1))
    return block
  }

  write(out: ByteWriter): void {
    out.bytes(this.#bytes).number(this.#deleted.length)
    for (const slot of this.#deleted) out.number(slot)
  }

  get isEmpty(): boolean {
    return this.#entries === 0
  }

  /** Sets `excluded` to 1 at each slot whose id cannot start with `prefix`. */
  exclude(prefix: string, excluded: Uint8Array): void {
    let matched = 0
    for (const entry = new EntryReader(this.#bytes); entry.next(); ) {
      const end = Math.min(entry.length, prefix.length)
      matched = Math.min(matched, entry.shared)
      while (matched < end && key[matched] === prefix.charCodeAt(matched)) matched++
      if (matched < (entry.isTruncated ? end : prefix.length)) excluded[entry.slot] = 1
    }
  }

  /** Compacts the block once half of it is deleted, so that one long-lived job does not keep all of it in memory. */
  delete(slot: number): void {
    if (2 * this.#deleted.push(slot) >= this.#entries) this.#compact()
  }

  #compact(): void {
    const isDeleted = new Uint8Array(BLOCK_SLOTS)
    for (const slot of this.#deleted) isDeleted[slot] = 1
    const out = new ByteWriter(this.#bytes.length)
    let shared = 0
    this.#entries = 0
    for (const entry = new EntryReader(this.#bytes); entry.next(); ) {
      shared = Math.min(shared, entry.shared)
      if (isDeleted[entry.slot] === 1) continue
      startEntry(out, entry.slot, entry.isTruncated, shared, entry.length)
      for (let at = shared; at < entry.length; at++) out.number(key[at]!)
      shared = entry.length
      this.#entries++
    }
    this.#bytes = out.finish()
    this.#deleted = []
  }
}
