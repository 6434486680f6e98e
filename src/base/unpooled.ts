/**
 * Returns the bytes in memory of their own, copying them only if they are a view into a larger buffer.
 *
 * Call this before keeping bytes for long. Socket reads, decoders, `Buffer.from` and `Buffer.concat` all return views
 * into shared buffers of up to 64 KiB, and one small view keeps the whole buffer alive.
 */
export function unpooled<T extends Uint8Array>(bytes: T): T {
  if (bytes.byteLength === bytes.buffer.byteLength) return bytes
  // Unlike a Buffer's own `slice`, this one copies. It also keeps the class.
  return Uint8Array.prototype.slice.call(bytes) as T
}
