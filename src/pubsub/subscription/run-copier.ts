/** Copies received publications out of their read buffer. */

import { Slab } from '../../../protocols/envelope/bytes/slab.ts'
import { dataOffset, type Head } from '../../../protocols/envelope/header/head.ts'

const MAX_CHUNK_BYTES = 16_384

/**
 * Consecutive publications for the same subscriptions form a run and share chunks of memory, because a separate
 * allocation for each costs more than decoding it. A chunk never mixes runs and is at most as large as its run so far.
 * A slow subscription therefore keeps at most about twice the bytes that it has queued.
 */
export class RunCopier {
  #audience: object | undefined
  #runBytes = 0
  readonly #slab = new Slab(0)

  /**
   * `audience` identifies the subscriptions that receive the copy. With a `head`, `bytes` are the rest of the message,
   * and the copy is placed so that its data is aligned to 8 bytes.
   */
  copy(bytes: Uint8Array, audience: object, head?: Head): Uint8Array {
    if (audience !== this.#audience) this.reset(audience)
    const { length } = bytes
    this.#runBytes += length
    if (length > MAX_CHUNK_BYTES / 4 || length === this.#runBytes) return new Uint8Array(bytes)
    const padding = head === undefined ? 0 : -dataOffset(head, bytes) & 7
    const slab = this.#slab
    slab.chunkBytes = Math.min(this.#runBytes, MAX_CHUNK_BYTES)
    const copy = slab.commit(slab.reserve(padding + length) + padding + length, padding)
    copy.set(bytes)
    return copy
  }

  reset(audience?: object): void {
    this.#audience = audience
    this.#runBytes = 0
    this.#slab.clear()
  }
}
