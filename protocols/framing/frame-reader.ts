/** Splits a byte stream into length-prefixed frames. */

import { MeshError } from '../errors.ts'

/** May return true to report that nothing refers to the memory of `body` any more. */
export type OnFrame = (kind: number, body: Uint8Array) => void

/** Chunks beyond this count are merged, up to the size below. */
const MAX_SMALL_CHUNKS = 64
const MAX_MERGED_BYTES = 65_536

/**
 * Push parser for a stream of frames. It buffers at most one incomplete frame, and only the bytes received so far, so a
 * length prefix alone never causes an allocation.
 */
export class FrameReader {
  readonly #maxFrame: number
  readonly #onFrame: (kind: number, body: Uint8Array) => unknown
  readonly #spent: (part: Uint8Array) => void
  #parts: Uint8Array[] = []
  #held = 0
  /** The chunk that ends with the first part, if nothing else refers to it. */
  #firstChunk: Uint8Array | undefined
  /** The chunks that have arrived during a pause. Undefined unless paused. */
  #unread: Uint8Array[] | undefined

  /**
   * @param maxFrame maximum size of a frame's kind and body, in bytes
   * @param spent called with each chunk and each joined frame that is no longer needed
   */
  constructor(maxFrame: number, onFrame: OnFrame, spent: (part: Uint8Array) => void = () => {}) {
    this.#maxFrame = maxFrame
    this.#onFrame = onFrame
    this.#spent = spent
  }

  /** Buffered bytes of the incomplete frame. */
  get held(): number {
    return this.#held
  }

  /** Number of buffered chunks. */
  get pieces(): number {
    return this.#parts.length
  }

  /**
   * Parses a chunk. Throws `ERR_MALFORMED`, `ERR_MESSAGE_TOO_LARGE` or the error of `onFrame`; the reader is unusable
   * afterwards.
   */
  push(bytes: Uint8Array): void {
    if (this.#unread === undefined) this.#parse(bytes)
    else this.#unread.push(bytes)
  }

  get paused(): boolean {
    return this.#unread !== undefined
  }

  /** Keeps further frames until `resume`. It may be called from `onFrame`. */
  pause(): void {
    this.#unread ??= []
  }

  /** Parses what has arrived during the pause, until it is paused again. Throws like `push`. */
  resume(): void {
    const unread = this.#unread ?? []
    this.#unread = undefined
    for (const chunk of unread) this.push(chunk)
  }

  #parse(bytes: Uint8Array): void {
    // Each frame needs a view, and a Uint8Array view costs a third of a Buffer view.
    const chunk = plain(bytes)
    const { length } = chunk
    let at = this.#held > 0 ? this.#complete(chunk) : 0
    if (at < 0) return
    let isSpent = true
    while (at < length) {
      if (this.#unread !== undefined) {
        this.#unread.push(chunk.subarray(at))
        return
      }
      const frame = this.#parseLength(chunk, at)
      if (frame === 0 || this.#bodyAt + frame > length) break
      const start = this.#bodyAt
      at = start + frame
      if (this.#onFrame(chunk[start]!, chunk.subarray(start + 1, at)) !== true) isSpent = false
    }
    if (at < length) {
      this.#hold(at === 0 ? chunk : chunk.subarray(at))
      if (isSpent && at > 0) this.#firstChunk = chunk
    } else if (isSpent) this.#spent(chunk)
  }

  /** Offset just after the most recently parsed length prefix. */
  #bodyAt = 0

  /** Returns the length of the frame at `at`, or 0 if its prefix is incomplete. */
  #parseLength(bytes: Uint8Array, at: number): number {
    let value = 0
    for (let shift = 0; shift <= 21; shift += 7) {
      const byte = bytes[at++]
      if (byte === undefined) return 0
      value |= (byte & 0x7f) << shift
      if (byte < 0x80) {
        if (value === 0) throw new MeshError('ERR_MALFORMED', 'the frame is empty')
        if (value > this.#maxFrame) {
          throw new MeshError(
            'ERR_MESSAGE_TOO_LARGE',
            `a frame of ${value} bytes exceeds the limit of ${this.#maxFrame}`
          )
        }
        this.#bodyAt = at
        return value
      }
    }
    throw new MeshError('ERR_MALFORMED', 'the length prefix of a frame is longer than 4 bytes')
  }

  /**
   * Appends to the incomplete frame. Returns the offset of the next frame in `chunk`, or -1 if more bytes are needed.
   */
  #complete(chunk: Uint8Array): number {
    // The length prefix may be split across chunks.
    let first = this.#parts[0]!
    if (first.length < 4 && this.#parts.length === 1) {
      first = Buffer.concat([first, chunk.subarray(0, 4)])
    }
    const frame = this.#parseLength(first, 0)
    const need = frame === 0 ? Number.POSITIVE_INFINITY : this.#bodyAt + frame - this.#held
    if (need > chunk.length) {
      this.#hold(chunk)
      return -1
    }
    const bodyAt = this.#bodyAt
    const whole = plain(Buffer.concat([...this.#parts, chunk.subarray(0, need)], bodyAt + frame))
    this.#parts.forEach(this.#spent)
    if (this.#firstChunk !== undefined) this.#spent(this.#firstChunk)
    this.#parts = []
    this.#firstChunk = undefined
    this.#held = 0
    if (this.#onFrame(whole[bodyAt]!, whole.subarray(bodyAt + 1)) === true) this.#spent(whole)
    return need
  }

  #hold(part: Uint8Array): void {
    // Merge tiny chunks, so that the first one holds the whole length prefix.
    const last = this.#parts.at(-1)
    if (last !== undefined && last.length < 4) this.#parts[this.#parts.length - 1] = Buffer.concat([last, part])
    else this.#parts.push(part)
    this.#held += part.length
    coalesceChunks(this.#parts)
  }
}

/**
 * Merges trailing small chunks, so that their views do not use more memory than their bytes. Merges cascade like the
 * carries of a binary counter, which limits copying.
 */
export function coalesceChunks(parts: Uint8Array[]): void {
  while (parts.length > MAX_SMALL_CHUNKS) {
    const [former, last] = [parts.at(-2)!, parts.at(-1)!]
    if (former.length > last.length || former.length + last.length > MAX_MERGED_BYTES) return
    parts.splice(-2, 2, Buffer.concat([former, last]))
  }
}

function plain(bytes: Uint8Array): Uint8Array {
  return bytes.constructor === Uint8Array ? bytes : new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.byteLength)
}
