import { markAsUntransferable } from 'node:worker_threads'

/**
 * A bump allocator for small byte arrays, like Node's `Buffer` pool. A separate array needs an off-heap allocation,
 * which costs more than all other work on a 128-byte message. Each array keeps its whole chunk alive.
 */
export class Slab {
  /** The current chunk. Valid from `reserve` until `commit`. */
  buffer: Buffer = NO_CHUNK
  #memory: ArrayBufferLike = NO_CHUNK.buffer
  #used = 0
  /** The size of the next chunk. */
  chunkBytes: number

  constructor(chunkBytes: number) {
    this.chunkBytes = chunkBytes
  }

  /** Makes room for up to `bytes` bytes and returns their offset in `buffer`. */
  reserve(bytes: number): number {
    if (this.#used + bytes > this.buffer.length) {
      // Zero-filled, because applications can reach the whole chunk through `data.buffer`.
      this.#memory = new ArrayBuffer(Math.max(bytes, this.chunkBytes))
      // Transferring one array to a worker would detach all the others.
      markAsUntransferable(this.#memory)
      this.buffer = Buffer.from(this.#memory)
      this.#used = 0
    }
    return this.#used
  }

  /**
   * Returns the reserved bytes up to the offset `end`, without the first `padding`. Reservations are aligned to 8
   * bytes, for typed array views.
   */
  commit(end: number, padding = 0): Uint8Array {
    const from = this.#used + padding
    this.#used = (end + 7) & ~7
    return new Uint8Array(this.#memory, from, end - from)
  }

  /** Abandons the current chunk, so that later arrays do not share it. */
  clear(): void {
    this.buffer = NO_CHUNK
    this.#memory = NO_CHUNK.buffer
    this.#used = 0
  }
}

const NO_CHUNK = Buffer.alloc(0)
