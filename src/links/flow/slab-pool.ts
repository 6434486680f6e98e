/** Allocates and frees the slabs in which links build their batches. All links share the free slabs. */

import { BATCH_BYTES } from '../../../protocols/framing/constants.ts'
import { releaseBuffer } from '../../base/release-buffer.ts'

/** Holds a batch and the frame that completes it. Only slabs of this size are reused. */
export const SLAB_BYTES = BATCH_BYTES + 8192
/** About what a link with backpressure frees at once: its queue and a window update's worth of data. */
export const MAX_FREE_SLABS = 32

/** The reference is weak, so a process that has stopped sending gets the memory back without a timer. */
let pool: WeakRef<ArrayBuffer[]> | undefined

/** The contents are undefined. A reused slab is likely to be in the CPU cache, and causes no page faults. */
export function allocateSlab(bytes: number): Buffer {
  const memory = bytes === SLAB_BYTES ? pool?.deref()?.pop() : undefined
  return memory === undefined ? Buffer.allocUnsafeSlow(bytes) : Buffer.from(memory)
}

/**
 * Takes a whole slab from its last user. The memory moves to a new `ArrayBuffer` without a copy, which empties every old
 * view. So a stale view can never show the data of another link.
 */
export function releaseSlab(slab: Uint8Array): void {
  if (slab.length === SLAB_BYTES) {
    const free = freeSlabs()
    if (free.length < MAX_FREE_SLABS) {
      free.push((slab.buffer as ArrayBuffer).transfer())
      return
    }
  }
  releaseBuffer(slab)
}

function freeSlabs(): ArrayBuffer[] {
  let free = pool?.deref()
  if (free === undefined) {
    free = []
    pool = new WeakRef(free)
  }
  return free
}
