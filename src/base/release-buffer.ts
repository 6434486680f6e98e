/** Frees large buffers eagerly to reduce garbage collection during bulk transfers. */

import { RECORD_HEADER_BYTES } from '../../protocols/resumption/constants.ts'

/** Smaller buffers are not worth the call, and may be part of a pool. */
const MIN_BYTES = 4_097
/** The size of the Yamux header that precedes a frame's data in a decrypted Noise message. */
const HEADER_BYTES = 12
const BOTH_HEADERS_BYTES = HEADER_BYTES + RECORD_HEADER_BYTES

/** Marks a buffer in which a record header follows the Yamux header. A `WeakSet` would slow every garbage collection. */
const HAS_BOTH_HEADERS = Symbol('hasBothHeaders')

/**
 * Detaches the buffer, leaving the view empty. The caller must be its last user. A view into a larger buffer is
 * ignored, unless only a header precedes it.
 *
 * A bulk transfer allocates several times its size off-heap. Left to V8, every 10 to 60 MiB triggers a full collection
 * of 5 to 15 ms, a fifth of the transfer time.
 */
export function releaseBuffer({ buffer, byteOffset, byteLength }: Uint8Array): void {
  if (byteLength < MIN_BYTES || byteOffset + byteLength < buffer.byteLength) return
  if (byteOffset > HEADER_BYTES && (byteOffset > BOTH_HEADERS_BYTES || !(HAS_BOTH_HEADERS in buffer))) return
  if (buffer instanceof ArrayBuffer) buffer.transfer(0)
}

/** A range of a chunk for a new owner, who may pass it to `releaseBuffer` without harm to the other ranges. */
export function partOf(chunk: Uint8Array, from: number, to: number): Uint8Array {
  const { buffer, byteOffset, length } = chunk
  const part = new Uint8Array(buffer, byteOffset + from, to - from)
  if (length < MIN_BYTES || byteOffset > HEADER_BYTES) return part
  if (byteOffset === HEADER_BYTES && from === RECORD_HEADER_BYTES)
    (buffer as { [HAS_BOTH_HEADERS]?: true })[HAS_BOTH_HEADERS] = true
  // It could be taken for the header of the next range.
  return byteOffset + to <= BOTH_HEADERS_BYTES ? part.slice() : part
}
