/** Adds paths, proxies, backpressure and limits for strangers to `@libp2p/websockets`. */

import { once } from 'node:events'
import type { IncomingMessage, RequestListener } from 'node:http'
import { type ListenOptions, Server, type Socket } from 'node:net'
import type { Listener, Transport } from '@libp2p/interface'
import type { AbstractMultiaddrConnection } from '@libp2p/utils'
import { type WebSocketsComponents, webSockets } from '@libp2p/websockets'
import type { WebSocket, WebSocketServer } from 'ws'
import { PeriodicCheck } from '../../base/periodic-check.ts'
import { systemClock } from '../../system/clock.ts'
import type { VirtualHostDialOptions } from '../dialing/name-resolver.ts'
import type { ConnectionGate } from '../gate/connection-gate.ts'
import type { HostLimits } from '../limits.ts'
import { beforeUpgrades } from '../upgrades.ts'
import { targetOf, withoutPath } from '../websocket/address.ts'
import { MAX_MESSAGE_BYTES, type OpenWebSocket, openWebSocket } from '../websocket/connect.ts'
import { proxyFor } from '../websocket/proxy-settings.ts'
import { guardError } from './guard-error.ts'

export interface WebSocketOptions {
  readonly gate: ConnectionGate
  readonly limits: HostLimits
}

/** What the package does not record about a WebSocket. `internals.ts` reads both fields from the raw connection. */
interface Carrier {
  readonly socket: Socket
  readonly remoteIps: readonly string[]
}

type RawConnection = AbstractMultiaddrConnection & { readonly websocket: WebSocket }

interface StockListener extends Listener {
  readonly server: Server
  readonly wsServer: WebSocketServer
  httpRequestHandler: RequestListener
  onWsServerConnection(websocket: WebSocket, request: IncomingMessage): void
}

export function guardedWebSockets(components: WebSocketsComponents, options: WebSocketOptions): Transport {
  const { addressDialTimeout: timeout, webSocketKeepAlive } = options.limits
  const transport = webSockets()(components)
  if (!('_connect' in transport)) throw guardError('the proxy support', '@libp2p/websockets')
  const carriers = new WeakMap<WebSocket, Carrier>()
  const dial = transport.dial.bind(transport)
  const createListener = transport.createListener.bind(transport)
  // The package would use the global WebSocket, which takes no socket and hides the cause of a failure.
  transport._connect = (_: unknown, { websocket }: OpenWebSocket): WebSocket => websocket
  transport.dial = async (address, init: VirtualHostDialOptions) => {
    const { ip, signal } = init
    const target = targetOf(address)!
    const proxy = proxyFor(target, process.env)
    const { websocket, socket } = await openWebSocket(target, { proxy, ip, timeout, signal })
    carriers.set(websocket, { socket, remoteIps: ip === undefined ? [] : [ip] })
    return dial(address, { ...init, ...{ websocket } }).catch((error: unknown) => {
      websocket.terminate()
      throw error
    })
  }
  transport.createListener = (init) => guardListener(createListener(init) as StockListener, carriers, options)
  return beforeUpgrades(transport, (connection) => {
    const raw = connection as RawConnection
    useSocket(Object.assign(raw, carriers.get(raw.websocket)!), webSocketKeepAlive)
  })
}

/** Until its HTTP upgrade, a socket has a deadline and counts against its subnet. libp2p's gate takes over from there. */
function guardListener(
  listener: StockListener,
  carriers: WeakMap<WebSocket, Carrier>,
  { gate, limits }: WebSocketOptions
): Listener {
  const { server, wsServer } = listener
  if (!(server instanceof Server)) throw guardError('the connection rate limit', '@libp2p/websockets')
  /** Oldest first, each with the function that ends its tracking. */
  const pending = new Map<Socket, () => void>()
  wsServer.options.maxPayload = MAX_MESSAGE_BYTES
  gate.guardServer(server)
  server.on('connection', (socket) => {
    const untrack = gate.trackSocket(socket)
    const timer = setTimeout(() => socket.destroy(), limits.dialTimeout).unref()
    const release = (): void => {
      pending.delete(socket)
      clearTimeout(timer)
      untrack()
    }
    pending.set(socket.once('close', release), release)
    if (pending.size <= limits.pendingConnections) return
    const [oldest] = pending.keys()
    pending.delete(oldest!.destroy())
  })
  // A failed accept, as without free file descriptors, leaves the server listening.
  server.on('error', () => {})

  const accept = listener.onWsServerConnection.bind(listener)
  listener.onWsServerConnection = (websocket, request) => {
    const { socket, headers } = request
    pending.get(socket)?.()
    websocket.on('error', () => {})
    if (socket.remoteAddress === undefined) return websocket.terminate()
    const remoteIps = gate.forwardedIps(socket.remoteAddress, String(headers['x-forwarded-for'] ?? ''))
    carriers.set(websocket, { socket, remoteIps })
    accept(websocket, request)
  }
  listener.httpRequestHandler = answerPlainRequest

  const [bind, listen, close] = [
    server.listen.bind(server),
    listener.listen.bind(listener),
    listener.close.bind(listener)
  ]
  // Without `exclusive`, node:cluster workers share one port.
  server.listen = ((init: ListenOptions) => bind({ ...init, exclusive: true })) as Server['listen']
  listener.listen = (address) => listen(withoutPath(address))
  listener.close = () => {
    for (const socket of pending.keys()) socket.destroy()
    return close()
  }
  return listener
}

/** Health checks get 200. A WebSocket request arrives here if a reverse proxy has dropped its Upgrade header. */
const answerPlainRequest: RequestListener = ({ headers }, response) => {
  response.writeHead('sec-websocket-key' in headers ? 426 : 200, { 'Content-Type': 'text/plain', Connection: 'close' })
  response.end('This address accepts WebSocket connections.\n')
}

/** The package's own connection polls a 4 MiB send buffer, cannot pause, and leaves its socket open after an abort. */
function useSocket(connection: RawConnection & Carrier, keepAlive: number): void {
  const { websocket, socket } = connection
  const send = connection.send.bind(connection)
  connection.send = (data) => {
    // libp2p throws the usual error.
    if (connection.writeStatus !== 'writable') return send(data)
    for (let at = 0; at < data.byteLength; at += MAX_MESSAGE_BYTES) {
      websocket.send(data.subarray(at, Math.min(at + MAX_MESSAGE_BYTES, data.byteLength)))
    }
    return !socket.writableNeedDrain
  }
  connection.sendPause = () => websocket.pause()
  connection.sendResume = () => websocket.resume()
  connection.sendReset = () => websocket.terminate()
  connection.sendClose = async (options) => {
    if (socket.destroyed) return
    websocket.close()
    socket.destroySoon()
    await once(socket, 'close', options).catch(() => socket.destroy())
  }
  socket.on('drain', () => connection.safeDispatchEvent('drain'))
  const pings = new PeriodicCheck(systemClock, keepAlive, () => socket.writableLength === 0 && websocket.ping())
  pings.start()
  websocket.once('close', () => pings.stop())
  websocket.on('error', (error) => connection.abort(error))
  websocket.binaryType = 'arraybuffer'
  websocket.resume()
}
