/** Consecutive log entries with one head, in one piece of memory. A queue keeps no object for each of them. */

import type { Head } from '../../../protocols/envelope/header/head.ts'

/** A message that the application keeps may keep its whole block alive. */
const MAX_BYTES = 16_384

export class EntryBlock {
  readonly head: Head | undefined
  /** The size of the entries, each with its head, and that of the largest without it. */
  bytes = 0
  largest = 0
  /** The start and the end of each entry in the batch. */
  readonly #bounds: number[] = []
  #buffer: ArrayBufferLike
  /** The offset in `#buffer` that the bounds count from. */
  #base: number

  /** The block refers to `batch` until `detach` is called. */
  constructor(batch: Uint8Array, head: Head | undefined) {
    this.head = head
    this.#buffer = batch.buffer
    this.#base = batch.byteOffset
  }

  get length(): number {
    return this.#bounds.length >> 1
  }

  /** Whether the next entry, which ends at this offset, belongs in the block. */
  fits(head: Head | undefined, end: number): boolean {
    return head === this.head && end - this.#bounds[0]! <= MAX_BYTES
  }

  add(start: number, size: number): void {
    this.#bounds.push(start, start + size)
    this.bytes += size + (this.head?.bytes.length ?? 0)
    this.largest = Math.max(this.largest, size)
  }

  /** Moves the entries out of the batch. */
  detach(copy: (bytes: Uint8Array) => Uint8Array): void {
    const start = this.#bounds[0]!
    const { buffer, byteOffset } = copy(new Uint8Array(this.#buffer, this.#base + start, this.#bounds.at(-1)! - start))
    this.#buffer = buffer
    this.#base = byteOffset - start
  }

  /** A view of what follows the head of an entry. */
  at(index: number): Uint8Array {
    const start = this.#bounds[2 * index]!
    return new Uint8Array(this.#buffer, this.#base + start, this.#bounds[2 * index + 1]! - start)
  }
}
