/** FIFO queue of a link's finished batches. Large ones are sent in slices, so that other lanes can interleave. */

import { PORTION_BYTES } from './bulk-pacer.ts'

/** Each extra write costs about 20 µs at both ends. Larger slices would only delay other lanes. */
const SLICE_BYTES = PORTION_BYTES

interface Batch {
  bytes: Uint8Array
  frames: number
  counted: number
  /** The part of `counted` that is not sent. */
  expansion: number
  /** Hashes of its messages, on a signed link. */
  evidence: Uint8Array | undefined
  successor: Batch | undefined
}

/** A linked list, because an array that becomes empty after each batch would reallocate its storage each time. */
export class BatchQueue {
  /** The first batch. */
  next: Readonly<Batch> | undefined
  #last: Batch | undefined
  /** Where the next slice of the first batch begins. */
  #at = 0
  /** Unsent bytes. */
  bytes = 0
  /** Number and size of the counted frames in batches that have not started sending. */
  frames = 0
  counted = 0

  /** True while a batch is partly sent. */
  get midway(): boolean {
    return this.#at > 0
  }

  add(bytes: Uint8Array, frames: number, counted: number, evidence: Uint8Array | undefined, expansion = 0): void {
    const batch: Batch = { bytes, frames, counted, expansion, evidence, successor: undefined }
    if (this.#last === undefined) this.next = batch
    else this.#last.successor = batch
    this.#last = batch
    this.bytes += bytes.length
    this.frames += frames
    this.counted += counted
  }

  /** The next slice of the first batch. */
  slice(): Uint8Array {
    const batch = this.next!
    if (this.#at === 0) {
      this.frames -= batch.frames
      this.counted -= batch.counted
    }
    const { bytes } = batch
    const from = this.#at
    const end = Math.min(bytes.length, from + SLICE_BYTES)
    this.bytes -= end - from
    this.#at = end
    if (end === bytes.length) {
      this.next = batch.successor
      if (this.next === undefined) this.#last = undefined
      this.#at = 0
    }
    return from === 0 && end === bytes.length ? bytes : bytes.subarray(from, end)
  }

  /** Whether a queued batch uses this slab. A slab's batches are adjacent, so checking both ends is enough. */
  holds(slab: Uint8Array): boolean {
    if (this.next === undefined) return false
    const { buffer } = slab
    return this.next.bytes.buffer === buffer || this.#last!.bytes.buffer === buffer
  }

  clear(): void {
    this.next = this.#last = undefined
    this.bytes = this.frames = this.counted = this.#at = 0
  }
}
