/** Reads a libp2p stream as plain chunks, without the event and the lists that libp2p allocates for each one. */

import type { MessageStream } from '@libp2p/interface'
import type { AbstractMessageStream } from '@libp2p/utils'

export type OnChunk = (chunk: Uint8Array) => void

/** A stream that can pass chunks to one reader directly. That reader must also listen for 'message' events. */
export interface DirectSource {
  onChunk: OnChunk | undefined
}

/** Whether a new chunk may skip the read buffer, because it overtakes nothing and the reader has not paused. */
export function isFlowing(stream: AbstractMessageStream): boolean {
  return stream.readStatus === 'readable' && stream.readBufferLength === 0
}

/** Sets the direct reader of a stream that supports one. Buffered data still arrives as 'message' events. */
export function readDirectly(stream: MessageStream, onChunk: OnChunk): void {
  if ('onChunk' in stream) stream.onChunk = onChunk
}

/** A stream that reads faster if it may reuse the memory of its chunks. */
export interface LendingSource {
  /** A chunk is valid only until `onChunk` returns. Chunks that are not lent still reach the stream's other readers. */
  lendChunks(onChunk: OnChunk): void
}

/** Sent bytes that the stream still refers to, if it reports them. At 0, the sender may reuse their memory. */
export function bufferedBytes(stream: MessageStream): number | undefined {
  return (stream as { buffered?: number }).buffered
}

/** The contiguous parts of libp2p's data type, without copying. */
export function chunksOf(data: Uint8Array | Iterable<Uint8Array>): Uint8Array[] {
  return data instanceof Uint8Array ? [data] : [...data]
}

/** A stream that transforms what it sends, and saves a copy if it may overwrite the bytes. */
export interface InPlaceSink {
  sendInPlace(bytes: Uint8Array): boolean
}

/** Sends bytes that the caller will not read again. */
export function sendDisposable(stream: MessageStream & Partial<InPlaceSink>, bytes: Uint8Array): boolean {
  return stream.sendInPlace === undefined ? stream.send(bytes) : stream.sendInPlace(bytes)
}
