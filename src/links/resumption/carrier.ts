/** Helpers for a carrier: the libp2p stream on which a resumable channel currently travels. */

import { MeshError } from '../../../protocols/errors.ts'
import type { Channel } from '../../base/ports.ts'

const ignore = (): void => {}

/** Removes the carrier's callbacks. */
export function mute(carrier: Channel): Channel {
  carrier.onBytes = carrier.onDrain = carrier.onClose = ignore
  return carrier
}

/**
 * Passes the first `length` bytes to `take`, which must replace the carrier's callbacks. They get the bytes that follow.
 * Resets the carrier and rejects if it ends first, the signal aborts or `take` throws.
 */
export function readHead(
  carrier: Channel,
  length: number,
  signal: AbortSignal,
  take: (head: Buffer) => void
): Promise<void> {
  const { promise, resolve, reject } = Promise.withResolvers<void>()
  let head = Buffer.alloc(0)
  const fail = (error: Error): void => {
    signal.removeEventListener('abort', abort)
    mute(carrier).abort(error)
    reject(error)
  }
  const abort = (): void => fail(signal.reason)
  carrier.onClose = (cause) =>
    fail(new MeshError('ERR_PEER_UNREACHABLE', `The stream with ${carrier.peer} ended while it opened.`, { cause }))
  carrier.onBytes = (chunk) => {
    const missing = length - head.length
    head = Buffer.concat([head, chunk.subarray(0, missing)])
    if (head.length < length) return
    signal.removeEventListener('abort', abort)
    try {
      take(head)
    } catch (error) {
      return fail(error as Error)
    }
    resolve()
    if (chunk.length > missing) carrier.onBytes(chunk.subarray(missing))
  }
  if (signal.aborted) abort()
  else signal.addEventListener('abort', abort)
  return promise
}
