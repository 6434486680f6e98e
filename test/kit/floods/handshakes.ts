/** A flood of Noise handshakes that are started and then abandoned. */

import { randomBytes } from 'node:crypto'
import { connect, type Socket } from 'node:net'
import type { Begin } from './types.ts'

/** Concurrent connections, and how long each stays open in ms. */
const HELD = 200
const HOLD = 200

const line = (text: string): Buffer => Buffer.from(`${String.fromCharCode(text.length + 1)}${text}\n`, 'latin1')
/** A Noise ephemeral key. These 34 bytes make the receiver generate a key, derive secrets and sign. */
const greeting = (): Buffer =>
  Buffer.concat([line('/multistream/1.0.0'), line('/noise'), Buffer.of(0, 32), randomBytes(32)])

export const handshakes: Begin = async (address) => {
  const port = Number(address.split('/')[4])
  const sockets = new Set<Socket>()
  return {
    stroke: () => {
      if (sockets.size >= HELD) return
      const socket = connect(port, '127.0.0.1', () => socket.write(greeting()))
      sockets.add(socket)
      socket.on('error', () => {})
      socket.once('close', () => sockets.delete(socket))
      setTimeout(() => socket.destroy(), HOLD)
    },
    [Symbol.asyncDispose]: async () => {
      for (const socket of sockets) socket.destroy()
    }
  }
}
