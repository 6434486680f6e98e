/**
 * Writes frames consecutively into one buffer:
 *
 *     length (LEB128, padded to two or four bytes)  kind (1)  body
 *
 * `length` covers the kind and the body. It is padded because the body is encoded in place before its length is known.
 * `seal` transfers ownership of a batch to the caller, and the next batch follows it in the same slab.
 */
const SHORT = 0x4000 - 1
const MIN_SLAB = 1024
const NOTHING = Buffer.alloc(0)

export class FrameWriter {
  /** The current slab. Encode a body here, starting at the offset that `begin` returns. */
  buffer: Buffer = NOTHING
  /** Bytes in the batch being built. */
  size = 0
  /** The slab's `ArrayBuffer`. In unoptimised code, reading it from `buffer` is a native call. */
  #memory: ArrayBufferLike = NOTHING.buffer
  readonly #slabBytes: number
  readonly #left: (slab: Uint8Array) => void
  readonly #allocate: (bytes: number) => Buffer
  #start = 0
  #end = 0
  #bodyAt = 0
  #slab = MIN_SLAB

  /**
   * @param slabBytes expected size of a batch; a larger frame gets its own slab
   * @param left called with each slab that the writer has finished with; only its batches still refer to it
   * @param allocate returns a slab that shares its `ArrayBuffer` with nothing else
   */
  constructor(
    slabBytes: number,
    left: (slab: Uint8Array) => void = () => {},
    allocate: (bytes: number) => Buffer = Buffer.allocUnsafeSlow
  ) {
    this.#slabBytes = slabBytes
    this.#left = left
    this.#allocate = allocate
  }

  /** Starts a frame with a body of at most `bound` bytes. Returns the body's offset in `buffer`. */
  begin(kind: number, bound: number): number {
    if (this.#end + bound + 5 > this.buffer.length) this.#grow(bound + 5)
    const prefix = bound < SHORT ? 2 : 4
    this.#bodyAt = this.#end + prefix + 1
    this.buffer[this.#bodyAt - 1] = kind
    return this.#bodyAt
  }

  /** Finishes the current frame at offset `end` (exclusive). Returns the length of its body. */
  end(end: number): number {
    const { buffer } = this
    const at = this.#end
    const length = end - this.#bodyAt + 1
    if (this.#bodyAt - at === 3) {
      buffer[at] = (length & 0x7f) | 0x80
      buffer[at + 1] = length >> 7
    } else {
      buffer[at] = (length & 0x7f) | 0x80
      buffer[at + 1] = ((length >> 7) & 0x7f) | 0x80
      buffer[at + 2] = ((length >> 14) & 0x7f) | 0x80
      buffer[at + 3] = length >>> 21
    }
    this.#end = end
    this.size = end - this.#start
    return length - 1
  }

  /** Takes the batch built so far. */
  seal(): Uint8Array {
    const batch = new Uint8Array(this.#memory, this.#start, this.size)
    this.#slab = Math.min(this.#slabBytes, Math.max(MIN_SLAB, batch.length * 4, this.#slab >> 1))
    this.#start = this.#end
    this.size = 0
    return batch
  }

  /** Reuses the slab, which is still in the CPU cache. Call it only when nothing refers to a sealed batch. */
  rewind(): void {
    if (this.#start === this.#end) this.#start = this.#end = 0
  }

  /** Returns whether the writer has finished with the slab of this batch. Releases an oversized slab if possible. */
  leave({ buffer }: Uint8Array): boolean {
    if (buffer !== this.#memory) return true
    if (this.size > 0 || this.buffer.length <= this.#slabBytes) return false
    this.buffer = NOTHING
    this.#memory = NOTHING.buffer
    this.#start = this.#end = 0
    return true
  }

  /** Moves unsealed frames to a new slab. Slab sizes track batch sizes, so that idle links use little memory. */
  #grow(needed: number): void {
    const pending = this.size
    this.#slab = Math.min(this.#slabBytes, Math.max(this.#slab, pending * 2))
    // Keep doubling while the batch cannot be sent. Otherwise each frame would copy all earlier ones.
    const slab = this.#allocate(Math.max(this.#slab, 2 * pending + needed))
    const former = this.buffer
    former.copy(slab, 0, this.#start, this.#end)
    this.buffer = slab
    this.#memory = slab.buffer
    this.#start = 0
    this.#end = pending
    if (former.length > 0) this.#left(former)
  }
}
