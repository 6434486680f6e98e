/** Splits an Erlang connection's byte stream into frames. */

import { MeshError } from '../errors.ts'

/** Receives the frame `bytes[from, to)`. Returning `false` stops splitting. */
export type FrameSink = (bytes: Buffer, from: number, to: number) => unknown

/** The length prefix has 16 bits in a TCP handshake, and 32 bits otherwise. */
export class FrameSplitter {
  readonly #maxBytes: number
  readonly #lengthBytes: 2 | 4
  #held: Buffer[] = []
  #size = 0
  /** Bytes needed before the next frame can be read. */
  #wanted: number

  constructor(lengthBytes: 2 | 4, maxBytes: number) {
    this.#lengthBytes = lengthBytes
    this.#wanted = lengthBytes
    this.#maxBytes = maxBytes
  }

  /** Passes each complete frame to `sink`. Throws `ERR_PROTOCOL` for an oversized frame and propagates sink errors. */
  push(chunk: Buffer, sink: FrameSink): void {
    this.#size += chunk.length
    if (this.#held.length > 0 || this.#size < this.#wanted) this.#held.push(chunk)
    if (this.#size < this.#wanted) return
    const bytes = this.#held.length > 0 ? Buffer.concat(this.#held) : chunk
    let at = 0
    while (this.#has(bytes, at)) {
      const from = at + this.#lengthBytes
      at += this.#wanted
      if (sink(bytes, from, at) === false) break
    }
    this.#size = bytes.length - at
    this.#held = this.#size > 0 ? [bytes.subarray(at)] : []
  }

  /** The bytes after the last frame. */
  rest(): Buffer {
    return Buffer.concat(this.#held)
  }

  #has(bytes: Buffer, at: number): boolean {
    const left = bytes.length - at
    this.#wanted = this.#lengthBytes
    if (left < this.#wanted) return false
    const length = this.#lengthBytes === 2 ? bytes.readUInt16BE(at) : bytes.readUInt32BE(at)
    if (length > this.#maxBytes)
      throw new MeshError('ERR_PROTOCOL', `a frame of ${length} bytes exceeds the limit of ${this.#maxBytes}`)
    this.#wanted += length
    return left >= this.#wanted
  }
}
