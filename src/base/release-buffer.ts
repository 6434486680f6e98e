/** Frees large buffers eagerly to reduce garbage collection during bulk transfers. */

/** Smaller buffers are not worth the call, and may be part of a pool. */
const MIN_BYTES = 4_097
/** The size of the Yamux header that precedes a frame's data in a decrypted Noise message. */
const HEADER_BYTES = 12

/**
 * Detaches the buffer, leaving the view empty. The caller must be its last user. A view into a larger buffer is
 * ignored, unless only a header precedes it.
 *
 * A bulk transfer allocates several times its size off-heap. Left to V8, every 10 to 60 MiB triggers a full collection
 * of 5 to 15 ms, a fifth of the transfer time.
 */
export function releaseBuffer({ buffer, byteOffset, byteLength }: Uint8Array): void {
  if (byteLength < MIN_BYTES || byteOffset > HEADER_BYTES || byteOffset + byteLength < buffer.byteLength) return
  if (buffer instanceof ArrayBuffer) buffer.transfer(0)
}
