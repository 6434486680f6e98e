/** Applies the `onread` option of `net.connect()` to an open socket. Node.js does not offer it for accepted sockets. */

import type { Socket } from 'node:net'
import type { OnChunk } from '../chunks.ts'

/** As much as Node.js reads at once by default. */
const READ_BYTES = 65_536

/** Each read is handled before the next one starts, so all sockets can share the memory. */
const memory = new ArrayBuffer(READ_BYTES)
const buffer = new Uint8Array(memory)

interface SocketInternals {
  readonly _handle?: { useUserBuffer?(buffer: Uint8Array): void } | null
  [field: symbol]: unknown
}

/**
 * Passes all further data to `onChunk` instead of 'data' listeners. This saves two allocations and a copy for each read.
 * A chunk is valid only until `onChunk` returns. Nothing changes if the socket has unread data, or if the runtime has
 * other internals.
 */
export function readIntoSharedBuffer(socket: Socket, onChunk: OnChunk): void {
  const internals = socket as unknown as SocketInternals
  const fields = Object.getOwnPropertySymbols(socket)
  const bufferField = fields.find(({ description }) => description === 'kBuffer')
  const callbackField = fields.find(({ description }) => description === 'kBufferCb')
  if (bufferField === undefined || callbackField === undefined) return
  if (internals._handle?.useUserBuffer === undefined || socket.readableLength > 0) return
  internals[bufferField] = buffer
  internals[callbackField] = (bytes: number): void => void onChunk(new Uint8Array(memory, 0, bytes))
  internals._handle.useUserBuffer(buffer)
}
