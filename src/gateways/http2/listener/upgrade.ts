/** Lets an HTTP/1.1 request become a WebSocket, once it has passed the checks of any other request. */

import { IncomingMessage, ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import type { WebSocket } from 'ws'
import type { HttpExchangeHost } from './exchange.ts'
import { Http1Exchange, type Http1Session } from './http1-exchange.ts'

/**
 * Node.js passes every request with an `Upgrade` header to the server's `upgrade` listener, and Java's client adds one
 * to ordinary requests. Before `shouldUpgradeCallback` of Node.js 24.9, only this property could tell them apart.
 */
export class Http1Request extends IncomingMessage {
  declare asksUpgrade: boolean | null

  get upgrade(): boolean {
    if (!this.asksUpgrade) return false
    return this.method === 'CONNECT' || (this.method === 'GET' && this.headers.upgrade?.toLowerCase() === 'websocket')
  }

  set upgrade(value: boolean | null) {
    this.asksUpgrade = value
  }
}

/** A request for a WebSocket. The HTTP parser has left its connection, so any other answer closes that. */
export class UpgradeExchange extends Http1Exchange {
  readonly #request: IncomingMessage
  readonly #response: ServerResponse

  constructor(request: IncomingMessage, head: Buffer, session: Http1Session, host: HttpExchangeHost) {
    const socket = request.socket as Socket
    const response = new ServerResponse(request)
    super(request, response, session, host)
    this.#request = request
    this.#response = response
    if (head.length > 0) socket.unshift(head)
    response.shouldKeepAlive = false
    response.assignSocket(socket)
    response.on('finish', () => socket.destroySoon())
    socket.on('drain', () => response.emit('drain'))
    socket.on('end', () => socket.destroySoon())
    socket.on('error', () => socket.destroy())
  }

  /** Calls back unless the handshake is invalid. The exchange lasts as long as the connection. */
  async accept(maxPayload: number, opened: (socket: WebSocket) => void): Promise<void> {
    const { WebSocketServer } = await import('ws')
    const { socket } = this.session
    if (this.over) return
    this.#response.detachSocket(socket)
    const server = new WebSocketServer({ noServer: true, clientTracking: false, maxPayload })
    server.handleUpgrade(this.#request, socket, Buffer.alloc(0), opened)
  }
}
