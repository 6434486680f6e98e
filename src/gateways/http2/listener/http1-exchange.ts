/** The HTTP/1.1 implementations of a session and an exchange. */

import { type IncomingMessage, type ServerResponse, STATUS_CODES } from 'node:http'
import type { Socket } from 'node:net'
import { MeshError } from '../../../../protocols/errors.ts'
import { Media } from '../../../../protocols/http2/constants.ts'
import { problemOf } from '../../../../protocols/http2/problem.ts'
import type { Authenticator } from './authenticator.ts'
import { HttpExchange, type HttpExchangeHost, type ResponseHeaders } from './exchange.ts'
import { InboundSession } from './inbound-session.ts'

/**
 * How long the rest of a refused request is discarded before the connection closes. Closing with unread data resets the
 * connection, and a client that is still writing would never see the response (RFC 9112 §9.6).
 */
const LINGER_MS = 1_000

export class Http1Session extends InboundSession {
  /** Unfinished exchanges, oldest first. There are several only if the client pipelines. */
  readonly #exchanges: Http1Exchange[] = []
  /** Bytes received when the last exchange ended. */
  #consumed = 0
  #closing = false
  /** Whether a request was answered while its body was still arriving. No other request follows it. */
  isAnsweredEarly = false

  constructor(socket: Socket, callers: Authenticator, now: number) {
    super(socket, callers, now)
    socket.once('close', () => {
      for (const exchange of this.#exchanges.splice(0)) exchange.closed()
    })
  }

  add(exchange: Http1Exchange): void {
    this.#exchanges.push(exchange)
  }

  /** Called when a response has been written. Responses finish in the order of their requests. */
  readonly finished = (): void => {
    this.#exchanges.shift()?.closed()
    this.#consumed = this.socket.bytesRead
    if (this.#closing) this.close()
  }

  close(): void {
    this.#closing = true
    if (this.open === 0) this.socket.destroySoon()
  }

  override expire(): boolean {
    if (this.socket.bytesRead === this.#consumed || !this.socket.writable) return super.expire()
    this.reject(408, tooSlow())
    return true
  }

  /** Answers a request that cannot be read to its end, and closes the connection. */
  reject(status: number, error: MeshError): void {
    const { socket } = this
    if (this.#exchanges[0]?.isUnanswered === false) {
      // The client would take the error for the response to an earlier request.
      this.cutOff()
      return
    }
    const body = JSON.stringify({ ...problemOf(error), status })
    const headers = `connection: close\r\ncontent-type: ${Media.problem}\r\ncontent-length: ${Buffer.byteLength(body)}`
    socket.end(`HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n${headers}\r\n\r\n${body}`)
    // The request must not run if the rest of it still arrives.
    for (const exchange of this.#exchanges.splice(0)) exchange.closed()
    setTimeout(() => socket.destroy(), LINGER_MS).unref()
  }
}

export class Http1Exchange extends HttpExchange {
  declare readonly session: Http1Session
  readonly method: string
  readonly path: string
  readonly authority: string | undefined
  readonly #request: IncomingMessage
  readonly #response: ServerResponse

  constructor(request: IncomingMessage, response: ServerResponse, session: Http1Session, host: HttpExchangeHost) {
    super(request.headers, session, host)
    this.method = request.method!
    this.path = request.url!
    this.authority = this.headers.host
    this.#request = request
    this.#response = response
    session.add(this)
    response.on('finish', session.finished)
  }

  /** Whether the request is still arriving and nothing has been sent in response. */
  get isUnanswered(): boolean {
    return !this.#request.complete && !this.headersSent
  }

  override endKeepAlive(): void {
    this.#response.shouldKeepAlive = false
  }

  protected get disconnected(): boolean {
    return !this.session.socket.writable
  }

  protected get headersSent(): boolean {
    return this.#response.headersSent
  }

  protected startReading(): void {
    // Sent only now, so that a client that waits for it never uploads a refused body.
    if (this.headers.expect !== undefined) this.#response.writeContinue()
    const request = this.#request
    request.on('data', (chunk: Buffer) => {
      if (!this.received(chunk) && !this.over) request.pause()
    })
    request.on('end', () => this.complete())
  }

  protected resumeReading(): void {
    this.#request.resume()
  }

  protected sendResponse(status: number, headers: ResponseHeaders, body: Uint8Array | string): void {
    const response = this.#response
    const raw = status === 204 || status === 304 ? [] : ['content-length', `${Buffer.byteLength(body)}`]
    for (const name in headers) raw.push(name, headers[name]!)
    if (!this.#isUploading()) {
      response.writeHead(status, raw).end(body)
      return
    }
    this.session.isAnsweredEarly = true
    response.writeHead(status, [...raw, 'connection', 'close']).write(body)
    const timer = setTimeout(() => response.end(), LINGER_MS).unref()
    this.#request.resume().once('end', () => {
      clearTimeout(timer)
      response.end()
    })
  }

  protected sendHeaders(status: number, headers: ResponseHeaders, onDrain: () => void): void {
    this.#response.on('drain', onDrain).writeHead(status, headers).flushHeaders()
  }

  protected sendChunk(bytes: Uint8Array | string): boolean {
    return this.#response.write(bytes)
  }

  protected sendEnd(): void {
    this.#response.end()
    this.#request.resume()
  }

  /**
   * HTTP/1.1 has no reset. A connection that closes before the last chunk tells the client the same. An HTTP/1.0 body
   * ends with its connection, so that connection is reset, or closed without the closure alert of TLS.
   */
  protected sendReset(stalled: boolean): void {
    const { socket } = this.session
    if (this.#request.httpVersion === '1.0' && this.headersSent)
      setImmediate(() => ('encrypted' in socket ? socket.destroy() : socket.resetAndDestroy()))
    else if (stalled) this.session.reject(408, tooSlow())
    else setImmediate(() => socket.destroySoon())
  }

  #isUploading(): boolean {
    if (this.whole || this.#request.complete) return false
    return this.headers['transfer-encoding'] !== undefined || Number(this.headers['content-length']) > 0
  }
}

function tooSlow(): MeshError {
  return new MeshError('ERR_LIMIT', 'The request stalled for longer than transports.http2.timeout')
}
