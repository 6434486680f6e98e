/** Copies byte arrays, with pooled memory for small ones. */

import { Slab } from './slab.ts'

const CHUNK_BYTES = 16_384
/** A longer copy has a buffer of its own. */
export const MAX_POOLED_BYTES = CHUNK_BYTES >> 2
/** Below this many bytes, a loop is faster than `subarray` and `set`. */
const SHORT = 96
/** Up to this offset, copying the skipped bytes too is faster than `subarray`. */
const MAX_SKIPPED = 32

const slab = new Slab(CHUNK_BYTES)

/** Returns a copy of `source` from offset `start`. */
export function copyFrom(source: Uint8Array, start: number): Uint8Array {
  const length = source.length - start
  if (length > MAX_POOLED_BYTES) return new Uint8Array(source.subarray(start))
  if (length >= SHORT && start <= MAX_SKIPPED) {
    const padding = -start & 7
    const at = slab.reserve(padding + source.length) + padding
    slab.buffer.set(source, at)
    return slab.commit(at + source.length, padding + start)
  }
  const copy = slab.commit(slab.reserve(length) + length)
  if (length < SHORT) for (let i = 0; i < length; i++) copy[i] = source[start + i]!
  else copy.set(source.subarray(start))
  return copy
}
