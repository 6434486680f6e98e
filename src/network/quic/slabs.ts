/** Pool of write buffers shared by a host's QUIC streams, most of which are idle at any time. */

/** Holds four link batches. With space for only one, bulk transfers use about 20% more CPU. */
const SLAB_BYTES = 2 ** 18
const MAX_FREE_SLABS = 8

export class Slabs {
  readonly #free: Uint8Array[] = []

  take(): Uint8Array {
    return this.#free.pop() ?? new Uint8Array(SLAB_BYTES)
  }

  give(slab: Uint8Array): void {
    if (this.#free.length < MAX_FREE_SLABS) this.#free.push(slab)
  }
}
