/** The HTTP/2 implementations of a session and an exchange. */

import { constants, type IncomingHttpHeaders, type ServerHttp2Session, type ServerHttp2Stream } from 'node:http2'
import type { Socket } from 'node:net'
import type { Authenticator } from './authenticator.ts'
import { HttpExchange, type HttpExchangeHost, type ResponseHeaders } from './exchange.ts'
import { InboundSession } from './inbound-session.ts'
import { own, receive, reset, resume, setWindows } from './owned-stream.ts'

const EMPTY = { endStream: true }
/** Wide windows for this many streams hold less than narrow ones for the default limit of streams. */
const MAX_WIDE_STREAMS = 12

export class Http2Session extends InboundSession {
  readonly #session: ServerHttp2Session
  #isWide = false

  constructor(session: ServerHttp2Session, socket: Socket, callers: Authenticator, now: number) {
    super(socket, callers, now)
    this.#session = session
  }

  close(): void {
    this.#session.close()
  }

  override setWide(isWanted: boolean): void {
    const isWide = isWanted && this.open <= MAX_WIDE_STREAMS
    if (isWide !== this.#isWide) this.#isWide = setWindows(this.#session, isWide)
  }

  /** Also destroys the socket, because the session would wait indefinitely for the client to read pending data. */
  override cutOff(): void {
    this.#session.destroy()
    super.cutOff()
  }
}

export class Http2Exchange extends HttpExchange {
  readonly method: string
  readonly path: string
  readonly authority: string | undefined
  readonly #stream: ServerHttp2Stream

  constructor(
    stream: ServerHttp2Stream,
    headers: IncomingHttpHeaders,
    session: InboundSession,
    host: HttpExchangeHost
  ) {
    super(headers, session, host)
    this.method = headers[':method'] ?? ''
    this.path = headers[':path'] ?? ''
    this.authority = headers[':authority'] ?? headers.host
    this.#stream = stream
    own(stream, this)
  }

  protected get disconnected(): boolean {
    return this.#stream.destroyed || this.#stream.closed
  }

  protected get headersSent(): boolean {
    return this.#stream.headersSent
  }

  protected startReading(): void {
    receive(this.#stream)
  }

  protected resumeReading(): void {
    resume(this.#stream)
  }

  protected sendResponse(status: number, headers: ResponseHeaders, body: Uint8Array | string): void {
    const raw = [':status', `${status}`]
    for (const name in headers) raw.push(name, headers[name]!)
    const empty = body.length === 0 || this.method === 'HEAD'
    this.#stream.respond(raw, empty ? EMPTY : undefined)
    if (!empty) this.#stream.end(body)
    this.#discardRequest()
  }

  protected sendHeaders(status: number, headers: ResponseHeaders, onDrain: () => void): void {
    // Node.js reads nothing from a connection while it writes. On a slow link, it would not see other requests until
    // the window is used up, so the next write waits for an iteration in which the socket is polled.
    const drained = (): void => (this.isSlow ? void setImmediate(() => setImmediate(onDrain)) : onDrain())
    this.#stream.on('drain', drained).respond({ ':status': status, ...headers })
  }

  protected sendChunk(bytes: Uint8Array | string): boolean {
    return this.#stream.write(bytes)
  }

  protected sendEnd(): void {
    this.#stream.end()
    this.#discardRequest()
  }

  protected sendReset(stalled: boolean): void {
    reset(this.#stream, stalled ? constants.NGHTTP2_ENHANCE_YOUR_CALM : constants.NGHTTP2_INTERNAL_ERROR)
  }

  /** Discards the rest of the request (RFC 9113 §8.1) without buffering it. */
  #discardRequest(): void {
    const stream = this.#stream
    if (this.whole || stream.readableEnded || stream.endAfterHeaders) return
    stream.on('finish', () => stream.close()).resume()
  }
}
