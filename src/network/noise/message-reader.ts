import { releaseBuffer } from '../../base/release-buffer.ts'

export const PREFIX_BYTES = 2

/**
 * Splits a byte stream into Noise messages, each prefixed by a 16-bit big-endian length. It keeps no reference to a
 * chunk, and holds at most one incomplete message.
 */
export class NoiseMessageReader {
  readonly #onMessage: (message: Uint8Array) => void
  /** The first byte of a prefix that was split between chunks, or -1. */
  #highByte = -1
  #incomplete: Uint8Array | undefined
  #filled = 0

  /** A message of 8 KiB or more is valid only until `onMessage` returns. */
  constructor(onMessage: (message: Uint8Array) => void) {
    this.#onMessage = onMessage
  }

  push(chunk: Uint8Array): void {
    const { length } = chunk
    let at = this.#incomplete === undefined ? 0 : this.#fill(this.#incomplete, chunk, 0)
    while (at < length) {
      if (this.#highByte < 0) this.#highByte = chunk[at++]!
      if (at === length) return
      const size = (this.#highByte << 8) | chunk[at++]!
      this.#highByte = -1
      if (at + size <= length) {
        this.#onMessage(chunk.subarray(at, at + size))
        at += size
      } else {
        this.#incomplete = Buffer.allocUnsafeSlow(size)
        at = this.#fill(this.#incomplete, chunk, at)
      }
    }
  }

  /** Returns the offset in `chunk` after the copied bytes. */
  #fill(message: Uint8Array, chunk: Uint8Array, at: number): number {
    const end = Math.min(chunk.length, at + message.length - this.#filled)
    message.set(chunk.subarray(at, end), this.#filled)
    this.#filled += end - at
    if (this.#filled < message.length) return end
    this.#incomplete = undefined
    this.#filled = 0
    this.#onMessage(message)
    releaseBuffer(message)
    return end
  }
}
