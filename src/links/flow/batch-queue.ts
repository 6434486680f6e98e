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
}

export class BatchQueue {
  readonly #batches: Batch[] = []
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

  /** The first batch. */
  get next(): Readonly<Batch> | undefined {
    return this.#batches[0]
  }

  add(bytes: Uint8Array, frames: number, counted: number, evidence: Uint8Array | undefined, expansion = 0): void {
    this.#batches.push({ bytes, frames, counted, expansion, evidence })
    this.bytes += bytes.length
    this.frames += frames
    this.counted += counted
  }

  /** The next slice of the first batch. */
  slice(): Uint8Array {
    const batch = this.#batches[0]!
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
      this.#batches.shift()
      this.#at = 0
    }
    return from === 0 && end === bytes.length ? bytes : bytes.subarray(from, end)
  }

  /** Whether a queued batch uses this slab. A slab's batches are adjacent, so checking both ends is enough. */
  holds({ buffer }: Uint8Array): boolean {
    return this.#batches[0]?.bytes.buffer === buffer || this.#batches.at(-1)?.bytes.buffer === buffer
  }

  clear(): void {
    this.#batches.length = 0
    this.bytes = this.frames = this.counted = this.#at = 0
  }
}
