/** Implements the Datagrams port on UDP sockets. */

import { createSocket } from 'node:dgram'
import { isIPv4, isIPv6 } from 'node:net'
import type { Endpoint } from '../../protocols/datagram/messages.ts'
import { MeshError } from '../../protocols/errors.ts'
import type { DatagramSocket, Datagrams } from '../base/ports.ts'
import { largestDatagram } from './largest-datagram.ts'

/** Absorbs bursts while a handler blocks the event loop. The kernel may grant less. */
const RECEIVE_BUFFER = 1 << 20

export const udp: Datagrams = {
  async bind({ address, port }) {
    const family = isIPv6(address) ? 6 : 4
    const socket = createSocket({
      type: family === 6 ? 'udp6' : 'udp4',
      recvBufferSize: RECEIVE_BUFFER,
      // Addresses are always numeric. The default lookup would delay each datagram by a tick.
      lookup: (host, _, done) => done(null, host, family)
    })
    await new Promise<void>((resolve, reject) => {
      socket.once('error', (cause) => {
        socket.close()
        reject(
          new MeshError('ERR_LISTEN', `Cannot listen for datagrams on ${address} port ${port}: ${cause.message}`, {
            cause
          })
        )
      })
      socket.bind({ port, address, exclusive: true }, resolve)
    })
    socket.removeAllListeners('error')
    // Send errors are treated as packet loss.
    socket.on('error', () => {})
    const bound: DatagramSocket = {
      local: { address, port: socket.address().port },
      largest: largestDatagram(address),
      onDatagram: () => {},
      send: (bytes: Uint8Array, to: Endpoint) => {
        // An IPv6 socket needs IPv4-mapped addresses (RFC 4291 §2.5.5.2).
        const mapped = family === 6 && isIPv4(to.address)
        socket.send(bytes, to.port, mapped ? `::ffff:${to.address}` : to.address)
      },
      close: () => new Promise((resolve) => void socket.close(resolve))
    }
    socket.on('message', (bytes, from) => bound.onDatagram(bytes, from))
    return bound
  }
}
