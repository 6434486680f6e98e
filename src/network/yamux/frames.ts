/**
 * The Yamux frame format. All numbers are big-endian, and only a data frame has a body.
 *
 *     version (1)  type (1)  flags (2)  stream id (4)  length (4)
 */

import { MeshError } from '../../../protocols/errors.ts'

export const HEADER_BYTES = 12
export const FrameType = { data: 0, windowUpdate: 1, ping: 2, goAway: 3 } as const
export const Flag = { none: 0, syn: 1, ack: 2, fin: 4, rst: 8 } as const
export const GoAwayCode = { normal: 0, protocolError: 1, internalError: 2 } as const

/** `length` is the size of the body, the window increment, the ping id or the go-away code, depending on `type`. */
export function writeHeader(target: Uint8Array, type: number, flags: number, stream: number, length: number): void {
  target[0] = 0
  target[1] = type
  target[2] = 0
  target[3] = flags
  writeUint32(target, 4, stream)
  writeUint32(target, 8, length)
}

export interface FrameListener {
  header(type: number, flags: number, stream: number, length: number): void
  /** A part of the current frame's body, as a view of the chunk. */
  body(part: Uint8Array): void
  /** The current frame is complete. */
  end(flags: number): void
}

/** Push parser for Yamux frames. It passes bodies on as they arrive, so it buffers at most an incomplete header. */
export class YamuxReader {
  readonly #listener: FrameListener
  readonly #header = new Uint8Array(HEADER_BYTES)
  #headerBytes = 0
  #bodyBytesLeft = 0
  #flags = 0

  constructor(listener: FrameListener) {
    this.#listener = listener
  }

  /** Throws `ERR_MALFORMED` or the listener's error. The reader is unusable afterwards. */
  push(chunk: Uint8Array): void {
    // The listener may release the chunk with its last part, which sets its length to 0.
    const { length } = chunk
    let at = 0
    while (at < length) {
      if (this.#bodyBytesLeft > 0) {
        const end = Math.min(length, at + this.#bodyBytesLeft)
        this.#bodyBytesLeft -= end - at
        this.#listener.body(chunk.subarray(at, end))
        at = end
      } else if (this.#headerBytes === 0 && at + HEADER_BYTES <= length) {
        this.#parseHeader(chunk, at)
        at += HEADER_BYTES
      } else {
        this.#header[this.#headerBytes++] = chunk[at++]!
        if (this.#headerBytes < HEADER_BYTES) continue
        this.#headerBytes = 0
        this.#parseHeader(this.#header, 0)
      }
      if (this.#bodyBytesLeft === 0) this.#listener.end(this.#flags)
    }
  }

  #parseHeader(bytes: Uint8Array, at: number): void {
    const type = bytes[at + 1]!
    if (bytes[at] !== 0 || type > FrameType.goAway)
      throw new MeshError('ERR_MALFORMED', `A Yamux frame has version ${bytes[at]} and type ${type}.`)
    const length = readUint32(bytes, at + 8)
    this.#flags = bytes[at + 3]!
    if (type === FrameType.data) this.#bodyBytesLeft = length
    this.#listener.header(type, this.#flags, readUint32(bytes, at + 4), length)
  }
}

function readUint32(bytes: Uint8Array, at: number): number {
  return ((bytes[at]! << 24) | (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!) >>> 0
}

function writeUint32(target: Uint8Array, at: number, value: number): void {
  target[at] = value >>> 24
  target[at + 1] = value >>> 16
  target[at + 2] = value >>> 8
  target[at + 3] = value
}
