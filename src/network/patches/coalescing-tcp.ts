import { Server, type Socket } from 'node:net'
import type { Listener, Transport } from '@libp2p/interface'
import { type TCPComponents, tcp } from '@libp2p/tcp'
import type { AbstractMultiaddrConnection } from '@libp2p/utils'
import { type DirectSource, isFlowing, type LendingSource } from '../chunks.ts'
import { beforeUpgrades } from '../upgrades.ts'
import { guardError } from './guard-error.ts'
import { readIntoSharedBuffer } from './shared-read-buffer.ts'

/**
 * libp2p's TCP transport with coalesced writes. `@libp2p/tcp` queues each message and writes its parts separately.
 * This wrapper uses one system call.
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
      closeIfAbandoned(listener, server)
      return listener
    }
    return beforeUpgrades(transport, (connection, { initiator }) => {
      // In a simultaneous open, one side must use the listener's stream numbering.
      if (initiator === false) connection.direction = 'inbound'
      useSocket(connection as unknown as SocketConnection)
    })
  }
}

/** A start that fails closes its listeners at once. One that is still binding ignores that and would keep its port. */
function closeIfAbandoned(listener: Listener, server: Server): void {
  const close = listener.close.bind(listener)
  listener.close = (...options) => {
    if (!server.listening) server.once('listening', () => server.close())
    return close(...options)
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

type SocketConnection = AbstractMultiaddrConnection & DirectSource & LendingSource & { readonly socket: Socket }

/** Sends each message with one write, and leaves buffering to the socket. Passes reads to `onChunk` if it is set. */
function useSocket(connection: SocketConnection): void {
  const { socket } = connection
  const send = connection.send.bind(connection)
  const onData = connection.onData.bind(connection)
  connection.send = (data) => {
    // libp2p throws the usual error.
    if (connection.writeStatus !== 'writable') return send(data)
    return socket.write(data instanceof Uint8Array ? data : data.subarray())
  }
  // For `bufferedBytes`. The system usually takes a write at once.
  Object.defineProperty(connection, 'buffered', { get: bytesInSocket })
  connection.onChunk = undefined
  connection.onData = (data) => {
    if (connection.onChunk !== undefined && isFlowing(connection)) connection.onChunk(data as Uint8Array)
    else onData(data)
    // Requests the next chunk now. The socket would schedule a tick for that, at 4% of the cost of a lone request.
    socket.read(0)
  }
  connection.lendChunks = (onChunk) =>
    readIntoSharedBuffer(socket, (chunk) => (isFlowing(connection) ? onChunk(chunk) : onData(chunk.slice())))
}

function bytesInSocket(this: SocketConnection): number {
  return this.socket.writableLength
}
