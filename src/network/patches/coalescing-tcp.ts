import { Server, type Socket } from 'node:net'
import type { Transport } from '@libp2p/interface'
import { type TCPComponents, tcp } from '@libp2p/tcp'
import type { Uint8ArrayList } from 'uint8arraylist'
import { releaseBuffer } from '../../base/release-buffer.ts'
import { beforeUpgrades } from '../upgrades.ts'
import { guardError } from './guard-error.ts'

/**
 * libp2p's TCP transport with coalesced writes. `@libp2p/tcp` writes the length, Yamux header, data and authentication
 * tag separately. This wrapper uses one system call.
 */
export function coalescingTcp(
  options: { shared?: boolean; onServer?: (server: Server) => void } = {}
): (components: TCPComponents) => Transport {
  // libp2p passes these to `server.listen()`. Without `exclusive`, node:cluster workers share one port, even port 0.
  const listenOpts = { noDelay: true, exclusive: true }
  const dialOpts = { noDelay: true }
  const create = tcp({ dialOpts, listenOpts })
  return (components) => {
    const transport = create(components)
    if (options.shared) sharePorts(transport)
    const listen = transport.createListener.bind(transport)
    transport.createListener = (init) => {
      const listener = listen(init)
      const { server } = listener as { server?: unknown }
      if (!(server instanceof Server)) throw guardError('the connection rate limit', '@libp2p/tcp')
      options.onServer?.(server)
      return listener
    }
    return beforeUpgrades(transport, (connection, { initiator }) => {
      // In a simultaneous open, one side must use the listener's stream numbering.
      if (initiator === false) connection.direction = 'inbound'
      gather(connection as unknown as SocketConnection)
    })
  }
}

/**
 * Binds outbound sockets explicitly, which lets hole punching reuse their local port later. The options reach
 * `net.connect`.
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

/** Up to this size, one copy is cheaper than a vectored write. */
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
      // Nothing else references this ciphertext. After an error the system may still be reading it.
      if (error == null) pieces.forEach(releaseBuffer)
    })
    socket.uncork()
    return { sentBytes, canSendMore }
  }
}
