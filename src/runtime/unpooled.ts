/**
 * Returns the bytes in memory of their own, copying them only if they are a view into a larger buffer.
 *
 * Call this before keeping bytes for long. Socket reads, decoders, `Buffer.from` and `Buffer.concat` all return views
 * into shared buffers of up to 64 KiB, and one small view keeps the whole buffer alive.
 */
export function unpooled(bytes: Uint8Array): Uint8Array {
  return bytes.byteLength === bytes.buffer.byteLength ? bytes : new Uint8Array(bytes)
}
