import type { LookupFunction, Server, Socket } from 'node:net'
import type { Transport } from '@libp2p/interface'
import { type TCPComponents, tcp } from '@libp2p/tcp'
import type { Uint8ArrayList } from 'uint8arraylist'
import { release } from '../release.ts'
import { beforeUpgrades } from './upgrades.ts'

/**
 * libp2p's TCP, with one system call where it makes four. What leaves is a list (a length, a Yamux header, the data, a
 * tag), and `@libp2p/tcp` writes each piece by itself: 4.0 writes for a lone 141-byte request, 1.0 here. Measured
 * on loopback as `echo` in `npm run bench`.
 */
export function gatheringTcp(
  options: { shared?: boolean; attend?: (server: Server) => void; lookup?: LookupFunction } = {}
): (components: TCPComponents) => Transport {
  // libp2p passes these to `server.listen()`. Without `exclusive`, node:cluster workers share one port, even port 0.
  const listenOpts = { noDelay: true, exclusive: true }
  const dialOpts = { noDelay: true, lookup: options.lookup }
  const create = tcp({ dialOpts, listenOpts })
  return (components) => {
    const transport = create(components)
    if (options.shared) sharePorts(transport)
    const listen = transport.createListener.bind(transport)
    transport.createListener = (init) => {
      const listener = listen(init)
      options.attend?.((listener as unknown as { server: Server }).server)
      return listener
    }
    return beforeUpgrades(transport, (connection, { initiator }) => {
      // Of two that dialled each other one has to number its streams as if it had been dialled.
      if (initiator === false) connection.direction = 'inbound'
      gather(connection as unknown as SocketConnection)
    })
  }
}

/**
 * Lets another connection come from the same port later, which hole punching rests on: the system allows that among sockets
 * that were bound, not among those that just connect. The options are passed on to `net.connect`.
 */
function sharePorts(transport: Transport): void {
  const dial = transport.dial.bind(transport)
  transport.dial = (address, options) => {
    const any = address.getComponents()[0]?.name === 'ip4' ? { localAddress: '0.0.0.0' } : {}
    return dial(address, { ...any, ...options })
  }
}

interface SocketConnection {
  readonly socket: Socket
  sendData(data: Uint8ArrayList): { sentBytes: number; canSendMore: boolean }
}

/** Bytes up to which one copy is cheaper than a vector of pieces: a guess, a few pages. */
const COPIED = 16_384

function gather(connection: SocketConnection): void {
  const { socket } = connection
  connection.sendData = (data) => {
    const sentBytes = data.byteLength
    if (sentBytes <= COPIED) {
      return { sentBytes, canSendMore: socket.write(data.subarray()) }
    }
    const pieces = [...data]
    const last = pieces.length - 1
    socket.cork()
    for (let i = 0; i < last; i++) socket.write(pieces[i]!)
    const canSendMore = socket.write(pieces[last]!, (error) => {
      // What is written here is sealed, and nobody else's. After an error the system may still read it.
      if (error == null) pieces.forEach(release)
    })
    socket.uncork()
    return { sentBytes, canSendMore }
  }
}
