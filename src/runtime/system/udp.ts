import { createSocket } from 'node:dgram'
import { isIPv4, isIPv6 } from 'node:net'
import type { Endpoint } from '../../../protocols/datagram/messages.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { DatagramSocket, Datagrams } from '../ports.ts'
import { largestDatagram } from './largest-datagram.ts'

/** Bytes that the kernel keeps for us: a burst of small datagrams while a handler runs. A guess; kernels grant less where they say so. */
const RECEIVE_BUFFER = 1 << 20

/** UDP. */
export const udp: Datagrams = {
  async bind({ address, port }) {
    const family = isIPv6(address) ? 6 : 4
    const socket = createSocket({
      type: family === 6 ? 'udp6' : 'udp4',
      recvBufferSize: RECEIVE_BUFFER,
      // Addresses are numbers here. Node's own look-up would hold each datagram back until the next tick.
      lookup: (host, _, done) => done(null, host, family)
    })
    await new Promise<void>((resolve, reject) => {
      socket.once('error', (cause) => {
        socket.close()
        reject(
          new MeshError('ERR_LISTEN', `cannot take datagrams at ${address} port ${port}: ${cause.message}`, { cause })
        )
      })
      socket.bind({ port, address, exclusive: true }, resolve)
    })
    socket.removeAllListeners('error')
    // What the kernel says of a datagram that did not leave, or found nobody: it is lost, as others are.
    socket.on('error', () => {})
    const bound: DatagramSocket = {
      local: { address, port: socket.address().port },
      largest: largestDatagram(address),
      onDatagram: () => {},
      send: (bytes: Uint8Array, to: Endpoint) => {
        // A socket of IPv6 knows the addresses of IPv4 by this name (RFC 4291 §2.5.5.2).
        const mapped = family === 6 && isIPv4(to.address)
        socket.send(bytes, to.port, mapped ? `::ffff:${to.address}` : to.address)
      },
      close: () => new Promise((resolve) => void socket.close(resolve))
    }
    socket.on('message', (bytes, from) => bound.onDatagram(bytes, from))
    return bound
  }
}
