/** Copies byte arrays, with pooled memory for small ones. */

import { markAsUntransferable } from 'node:worker_threads'

/**
 * Small copies share a slab, like Node's `Buffer` pool. A separate array needs an off-heap allocation, which was
 * measured to cost more than all other work on a 128-byte message.
 */
const SLAB = 16_384
const LARGEST = SLAB >> 2

let slab = newSlab()
let used = 0

/** Returns a copy of `source` from offset `start`. */
export function copyFrom(source: Uint8Array, start: number): Uint8Array {
  const length = source.length - start
  if (length > LARGEST) return new Uint8Array(source.subarray(start))
  if (used + length > SLAB) {
    slab = newSlab()
    used = 0
  }
  const copy = new Uint8Array(slab.buffer, used, length)
  used += (length + 7) & ~7
  if (length < SHORT) for (let i = 0; i < length; i++) copy[i] = source[start + i]!
  else copy.set(start === 0 ? source : source.subarray(start))
  return copy
}

/** Slabs are untransferable, because transferring one copy to a worker would detach all the others. */
function newSlab(): Uint8Array<ArrayBuffer> {
  const fresh = new Uint8Array(SLAB)
  markAsUntransferable(fresh.buffer)
  return fresh
}

/** Below this many bytes, a loop was measured to be faster than `subarray` and `set`. */
const SHORT = 96
