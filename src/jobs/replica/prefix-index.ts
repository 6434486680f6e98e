/** Tells which jobs may have an id with a given prefix, without reading their pages. */

import { ByteReader, ByteWriter } from '../../../protocols/envelope/bytes/bytes.ts'
import { MAX_ID_BYTES } from '../../../protocols/envelope/header/header-layout.ts'
import { BLOCK_SLOTS, PrefixBlock } from './prefix-block.ts'

const FORMAT = 1

/**
 * A prefix filter for each block of sequence numbers, and the whole ids of the newest block until it is full. A block
 * is named by its last sequence number.
 *
 * Invariants:
 * - A job that the index does not know may have any id. Replicas may therefore differ in what they know.
 * - No command's outcome depends on the index.
 */
export class PrefixIndex {
  readonly #blocks = new Map<number, PrefixBlock>()
  /** The ids after the sequence number `#sealed`. That of a deleted job is empty. */
  #newest: string[] = []
  #sealed: number

  /** The jobs up to `sequence` are unknown, until their blocks are `put`. */
  constructor(sequence = 0) {
    this.#sealed = sequence
  }

  /** Throws `ERR_MALFORMED`. */
  static decode(bytes: Uint8Array): PrefixIndex {
    const input = new ByteReader(bytes)
    input.number(FORMAT, FORMAT)
    const index = new PrefixIndex(input.number())
    index.#newest = Array.from({ length: input.number(BLOCK_SLOTS - 1) }, () => input.text(MAX_ID_BYTES))
    while (!input.done) index.#blocks.set(input.number(index.#sealed), PrefixBlock.read(input))
    return index
  }

  /** Layout: the format, the end of the last full block, the count and the ids after it, and each block after its name. */
  encode(): Uint8Array {
    const out = new ByteWriter().number(FORMAT).number(this.#sealed).number(this.#newest.length)
    for (const id of this.#newest) out.text(id)
    for (const [name, block] of this.#blocks) block.write(out.number(name))
    return out.view()
  }

  /** The sequence number of the latest job. */
  get sequence(): number {
    return this.#sealed + this.#newest.length
  }

  blockOf(sequence: number): number {
    return this.#sealed - BLOCK_SLOTS * Math.floor((this.#sealed - sequence) / BLOCK_SLOTS)
  }

  slotOf(sequence: number): number {
    return BLOCK_SLOTS - 1 - (this.blockOf(sequence) - sequence)
  }

  has(name: number): boolean {
    return name > this.#sealed || this.#blocks.has(name)
  }

  /** Adds the job with the next sequence number. */
  add(id: string): void {
    if (this.#newest.push(id) < BLOCK_SLOTS) return
    this.#sealed += BLOCK_SLOTS
    this.put(this.#sealed, this.#newest)
    this.#newest = []
  }

  /** Takes the ids of a block by slot. Those of deleted and unreadable jobs are empty. */
  put(name: number, ids: readonly string[]): void {
    const block = PrefixBlock.of(ids)
    if (!block.isEmpty) this.#blocks.set(name, block)
  }

  delete(sequence: number): void {
    if (sequence > this.#sealed) {
      this.#newest[this.slotOf(sequence)] = ''
      return
    }
    const name = this.blockOf(sequence)
    const block = this.#blocks.get(name)
    block?.delete(this.slotOf(sequence))
    if (block?.isEmpty) this.#blocks.delete(name)
  }

  /**
   * Returns a test that is false only for a job that is deleted, or whose id does not start with `prefix`. It stays
   * valid while the index changes. Call it in ascending or descending order, because it decodes one block at a time.
   */
  search(prefix: string): (sequence: number) => boolean {
    const excluded = new Uint8Array(BLOCK_SLOTS)
    let decoded: number | undefined
    return (sequence) => {
      const slot = this.slotOf(sequence)
      if (sequence > this.#sealed) return this.#newest[slot]!.startsWith(prefix)
      const name = this.blockOf(sequence)
      if (name !== decoded) {
        decoded = name
        excluded.fill(0)
        this.#blocks.get(name)?.exclude(prefix, excluded)
      }
      return excluded[slot] === 0
    }
  }
}
