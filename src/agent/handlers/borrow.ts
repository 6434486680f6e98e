/** Frees the binary data of a message once a handler with the `borrow` option has finished with it. */

import threads from 'node:worker_threads'
import { MAX_POOLED_BYTES } from '../../../protocols/envelope/bytes/copy.ts'
import type { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import type { WorkItem } from '../work-item.ts'

/**
 * Returns the function that frees the item's large arrays, which leaves them empty. Call this before the handler runs,
 * because the handler may add arrays of its own to the data.
 */
export function borrow({ message, job }: WorkItem): (() => void) | undefined {
  const { isPrivate, byteLength, compressed } = message as WireMessage
  // The worker of a replicated job may use the message again after the handler has returned.
  if (!isPrivate || job !== undefined) return undefined
  if (byteLength <= MAX_POOLED_BYTES && !compressed) return undefined
  const buffers: ArrayBuffer[] = []
  collectBuffers(message.data, buffers)
  return () => {
    // The handler may have transferred a buffer, and several arrays may share one.
    for (const buffer of buffers) if (!buffer.detached) buffer.transfer(0)
  }
}

function collectBuffers(value: unknown, buffers: ArrayBuffer[]): void {
  if (typeof value !== 'object' || value === null) return
  if (ArrayBuffer.isView(value)) {
    // Every pool is marked as untransferable. Any other buffer holds only the data of this message.
    const buffer = value.buffer as ArrayBuffer
    if (buffer.byteLength > MAX_POOLED_BYTES && !threads.isMarkedAsUntransferable(buffer)) buffers.push(buffer)
    return
  }
  const items = Symbol.iterator in value ? (value as Iterable<unknown>) : Object.values(value)
  for (const item of items) collectBuffers(item, buffers)
}
