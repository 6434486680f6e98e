/** A flood of silent connections from many addresses of one subnet. Each is closed as soon as it opens. */

import { connect, type Socket } from 'node:net'
import type { Begin } from './types.ts'

/** Concurrent connections. */
const WAVE = 256

export const connections: Begin = async (address) => {
  const port = Number(address.split('/')[4])
  const sockets = new Set<Socket>()
  let last = 0
  return {
    stroke: () => {
      while (sockets.size < WAVE) {
        const socket = connect({ port, host: '127.0.0.1', localAddress: `127.0.0.${1 + (last++ % 250)}` }, () =>
          socket.destroy()
        )
        sockets.add(socket)
        socket.on('error', () => {})
        socket.once('close', () => sockets.delete(socket))
      }
    },
    [Symbol.asyncDispose]: async () => {
      for (const socket of sockets) socket.destroy()
    }
  }
}
