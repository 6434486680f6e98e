/** Runs the Erlang handshake state machine over a socket. */

import type { Socket } from 'node:net'
import { TLSSocket } from 'node:tls'
import { MAX_HANDSHAKE } from '../../../protocols/distributed-erlang/constants.ts'
import { FrameSplitter } from '../../../protocols/distributed-erlang/frame-splitter.ts'
import { decodeHandshake, encodeHandshake } from '../../../protocols/distributed-erlang/handshake.ts'
import type { HandshakeMessage, Identity } from '../../../protocols/distributed-erlang/messages.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { Handshake } from './core/handshake.ts'

/** OTP's `net_setuptime`. */
export const SETUP_TIMEOUT_MS = 7_000

/** `rest` holds bytes that arrived after the last handshake message. */
export function performHandshake(socket: Socket, handshake: Handshake): Promise<{ peer: Identity; rest: Buffer }> {
  const { promise, resolve, reject } = Promise.withResolvers<{ peer: Identity; rest: Buffer }>()
  const lengthBytes = socket instanceof TLSSocket ? 4 : 2
  const frames = new FrameSplitter(lengthBytes, MAX_HANDSHAKE)
  const send = (message: HandshakeMessage): unknown => socket.write(encodeHandshake(message, lengthBytes))
  const timer = setTimeout(() => fail(new Error('The handshake timed out')), SETUP_TIMEOUT_MS)
  const cleanUp = (): void => {
    clearTimeout(timer)
    socket.off('data', read).off('error', fail).off('close', closed)
  }
  const fail = (cause: Error): void => {
    cleanUp()
    const status = cause instanceof MeshError ? cause.details?.['status'] : undefined
    if (typeof status === 'string') send({ kind: 'status', status })
    socket.on('error', () => {}).end(() => socket.destroy())
    const message = 'The Erlang node did not complete the handshake. Check that both nodes use the same cookie.'
    reject(cause instanceof MeshError ? cause : new MeshError('ERR_PEER_UNREACHABLE', message, { cause }))
  }
  const closed = (): void => fail(new Error('the connection was closed'))
  const read = (chunk: Buffer): void => {
    try {
      frames.push(chunk, (bytes, from, to) => {
        const message = decodeHandshake(bytes.subarray(from, to), handshake.dialled)
        for (const answer of handshake.handle(message)) send(answer)
        return handshake.peer === undefined
      })
    } catch (error) {
      fail(error as Error)
      return
    }
    if (handshake.peer === undefined) return
    cleanUp()
    socket.pause()
    resolve({ peer: handshake.peer, rest: frames.rest() })
  }
  socket.on('data', read).on('error', fail).on('close', closed)
  for (const message of handshake.begin()) send(message)
  return promise
}
