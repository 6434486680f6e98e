/** The size of the big-endian length that precedes each message. */
export const PREFIX_BYTES = 2
/** The largest message, including its tag. */
export const MAX_MESSAGE_BYTES = 65_535

/** A split message of at least this size is assembled in a reusable buffer. */
const MIN_REUSED_BYTES = 16_384
/** The reusable buffer, while no reader holds it. Reuse keeps it in the CPU cache. */
let spare: ArrayBufferLike | undefined

/**
 * Splits a byte stream into length-prefixed Noise messages. It keeps no reference to a chunk, and holds at most one
 * incomplete message.
 */
export class NoiseMessageReader {
  readonly #onMessage: (message: Uint8Array) => void
  /** The bytes of the length prefix that have arrived, and their value. */
  #prefixBytes = 0
  #size = 0
  #incomplete: Uint8Array | undefined
  #filled = 0

  /** A message is valid only until `onMessage` returns. */
  constructor(onMessage: (message: Uint8Array) => void) {
    this.#onMessage = onMessage
  }

  /** Throws the error of `onMessage`. The reader is unusable afterwards. */
  push(chunk: Uint8Array): void {
    const { length } = chunk
    let at = this.#incomplete === undefined ? 0 : this.#fill(this.#incomplete, chunk, 0)
    while (at < length) {
      const size = (this.#size << 8) | chunk[at++]!
      this.#size = size
      if (++this.#prefixBytes < PREFIX_BYTES) continue
      this.#prefixBytes = this.#size = 0
      if (at + size <= length) {
        this.#onMessage(new Uint8Array(chunk.buffer, chunk.byteOffset + at, size))
        at += size
      } else {
        this.#incomplete = allocate(size)
        at = this.#fill(this.#incomplete, chunk, at)
      }
    }
  }

  /** Returns the offset in `chunk` after the copied bytes. */
  #fill(message: Uint8Array, chunk: Uint8Array, at: number): number {
    const count = Math.min(chunk.length - at, message.length - this.#filled)
    message.set(new Uint8Array(chunk.buffer, chunk.byteOffset + at, count), this.#filled)
    this.#filled += count
    if (this.#filled === message.length) {
      this.#incomplete = undefined
      this.#filled = 0
      this.#onMessage(message)
      if (message.length >= MIN_REUSED_BYTES) spare = message.buffer
    }
    return at + count
  }
}

function allocate(size: number): Uint8Array {
  if (size < MIN_REUSED_BYTES) return new Uint8Array(size)
  const memory = spare ?? new ArrayBuffer(MAX_MESSAGE_BYTES)
  spare = undefined
  return new Uint8Array(memory, 0, size)
}
