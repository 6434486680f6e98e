/** HTTP/1.1 and HTTP/2 server with limits on connections, buffered bytes and slow clients. */

import { once } from 'node:events'
import {
  createServer as createHttp1Server,
  type Server as Http1Server,
  type IncomingMessage,
  type ServerResponse
} from 'node:http'
import { performServerHandshake, type ServerOptions } from 'node:http2'
import { createServer as createTcpServer, type Server, type Socket } from 'node:net'
import { createServer as createTlsServer } from 'node:tls'
import { MeshError } from '../../../../protocols/errors.ts'
import { MAX_FRAME_BYTES, MAX_HEADER_BYTES, PROTOCOLS } from '../../../../protocols/http2/constants.ts'
import { IntrusiveSet } from '../../../base/core/collections/intrusive-set.ts'
import { RESERVE, Shares } from '../../../base/core/flow/fair-share.ts'
import type { DecodeBudget } from '../../../base/decode-budget.ts'
import { PeriodicCheck } from '../../../base/periodic-check.ts'
import type { Clock } from '../../../base/ports.ts'
import type { TlsCertificates } from '../../../system/tls/certificates.ts'
import { refusalOf } from '../../../system/tls/refusal.ts'
import { type ListenOptions, listen, urlOf } from '../../listen.ts'
import { Authenticator, type AuthenticatorOptions } from './authenticator.ts'
import type { HttpExchange, HttpExchangeHost } from './exchange.ts'
import { Http1Exchange, Http1Session } from './http1-exchange.ts'
import { Http2Exchange, Http2Session } from './http2-exchange.ts'
import type { InboundSession } from './inbound-session.ts'
import { SESSION_WINDOW, STREAM_WINDOW } from './owned-stream.ts'
import { Http1Request, UpgradeExchange } from './upgrade.ts'

export interface HttpServerOptions extends AuthenticatorOptions, ListenOptions {
  /** The server certificate and trusted authorities. Must be started. Undefined serves plain HTTP. */
  certificates: TlsCertificates | undefined
  /** Requires a trusted client certificate in the handshake. */
  mutual: boolean
  connections: number
  /** Maximum concurrent streams per session. */
  streams: number
  /** Time in ms that a client may stall or stay idle. */
  timeout: number
  /** TLS handshake timeout in ms. */
  handshakeTimeout: number
  /** Budget for buffered request bodies and overdue responses across all clients. */
  heldBytes: number
  decoding: DecodeBudget
}

export interface HttpServerEvents {
  /** Handles a request, and must respond to it. */
  asked(exchange: HttpExchange): void
  /** Called when a client's stream or session is closed for a violation, or its request is too large. */
  refused(address: string, error: MeshError): void
}

/** Rate limit against the HTTP/2 rapid reset attack (CVE-2023-44487). */
const RESETS = { streamResetBurst: 200, streamResetRate: 50 }
const SWEEP_MS = 1_000
/**
 * Socket buffers and local proxies take megabytes at once, and then nothing until much of that is read. A client
 * therefore gets another timeout for each `BYTES_PER_TIMEOUT` written to it, up to a limit.
 */
const BYTES_PER_TIMEOUT = 2 ** 19
const MAX_BUFFERED_TIMEOUTS = 3
const ALPN = [...PROTOCOLS, 'http/1.1', 'http/1.0']
/** The start of the HTTP/2 connection preface (RFC 9113 §3.4). No HTTP/1.1 method has this name. */
const PREFACE = 'PRI '

/** A misbehaving client loses only its own streams or session, and its memory use is bounded. */
export class HttpServer implements HttpExchangeHost {
  readonly #options: HttpServerOptions
  readonly #events: HttpServerEvents
  readonly #clock: Clock
  readonly #authenticator: Authenticator
  readonly #sessions = new Map<Socket, InboundSession>()
  readonly #exchanges = new IntrusiveSet<HttpExchange>()
  /** Includes sockets that have not completed the handshake. */
  readonly #sockets = new Set<Socket>()
  /** Parses the connections that `#server` hands over. It does not listen itself. */
  readonly #http1 = this.#createHttp1()
  #server: Server | undefined
  #isDraining = false
  readonly #rounds: PeriodicCheck
  readonly #held = new Shares()
  /** The overdue transfers that hold memory, as of the last sweep. The slowest is first. */
  #overdue: HttpExchange[] = []
  readonly #connections = new Shares()

  constructor(options: HttpServerOptions, events: HttpServerEvents, clock: Clock) {
    this.#options = options
    this.#events = events
    this.#clock = clock
    this.#authenticator = new Authenticator(options)
    this.#rounds = new PeriodicCheck(clock, SWEEP_MS, (now) => this.#sweep(now))
  }

  get next(): number {
    return this.#rounds.next
  }

  /** The server's origin, once it listens. */
  get url(): string | undefined {
    return urlOf(this.#server, this.#options.certificates === undefined ? 'http' : 'https')
  }

  /** Listens. Rejects with `ERR_LISTEN`. */
  async start(): Promise<void> {
    const server = this.#create()
    this.#server = server
    // A connection's caller is unknown until its first request, so the reserve is enforced by `claim`.
    const reserve = this.#options.anonymous === undefined ? RESERVE : 0
    server.maxConnections = Math.floor(this.#options.connections * (1 + reserve))
    server.on('connection', (socket: Socket) => {
      this.#sockets.add(socket)
      socket.on('close', () => this.#sockets.delete(socket))
    })
    const { host, port } = this.#options
    await listen(server, this.#options).catch((cause: Error) => {
      throw new MeshError('ERR_LISTEN', `cannot listen on ${host}:${port}: ${cause.message}`, { cause })
    })
    server.on('error', (error) => this.#refuse('', error))
    this.#rounds.start()
  }

  #create(): Server {
    const { certificates, mutual, timeout, handshakeTimeout } = this.#options
    // TCP keep-alive detects clients that vanish while waiting for a response.
    const tcp = { noDelay: true, keepAlive: true, keepAliveInitialDelay: timeout }
    if (certificates === undefined) return createTcpServer(tcp, (socket) => this.#detectVersion(socket))
    const server = createTlsServer({
      ...certificates.secure,
      ...tcp,
      ALPNCallback: ({ protocols }) => ALPN.find((protocol) => protocols.includes(protocol)),
      requestCert: mutual || certificates.secure.ca !== undefined,
      rejectUnauthorized: mutual,
      handshakeTimeout
    })
    server.on('secureConnection', (socket) => {
      if (!certificates.admit(socket)) socket.destroy()
      else if (PROTOCOLS.some((protocol) => protocol === socket.alpnProtocol)) this.#serveHttp2(socket)
      else this.#serveHttp1(socket)
    })
    server.on('tlsClientError', (error, socket) => {
      this.#events.refused(socket.remoteAddress ?? '', refusalOf(socket, error))
      socket.destroy()
    })
    certificates.onChange = (secure) => server.setSecureContext(secure)
    return server
  }

  /** Without TLS there is no ALPN, so the first bytes select the version. */
  #detectVersion(socket: Socket): void {
    const timer = this.#clock.after(this.#options.timeout, () => socket.destroy())
    let head = Buffer.alloc(0)
    const onData = (chunk: Buffer): void => {
      head = Buffer.concat([head, chunk])
      if (head.length < PREFACE.length) return
      timer.cancel()
      socket.off('data', onData).pause().unshift(head)
      if (head.toString('latin1', 0, PREFACE.length) === PREFACE) this.#serveHttp2(socket)
      else this.#serveHttp1(socket.resume())
    }
    socket.on('data', onData)
    socket.on('error', () => socket.destroy())
    socket.once('close', () => timer.cancel())
  }

  #serveHttp2(socket: Socket): void {
    const options: ServerOptions & typeof RESETS = {
      ...RESETS,
      maxHeaderListPairs: 128,
      settings: {
        enablePush: false,
        maxConcurrentStreams: this.#options.streams,
        maxFrameSize: MAX_FRAME_BYTES,
        maxHeaderListSize: MAX_HEADER_BYTES,
        initialWindowSize: STREAM_WINDOW
      }
    }
    const http2 = performServerHandshake(socket, options)
    const session = new Http2Session(http2, socket, this.#authenticator, this.next)
    this.#sessions.set(socket, session)
    http2.setLocalWindowSize(SESSION_WINDOW)
    http2.on('error', (error) => this.#refuse(session.address, error))
    http2.on('close', () => this.#forget(session))
    http2.on('stream', (stream, headers) => {
      // The session may have closed in this event loop iteration.
      if (stream.session === undefined) stream.on('error', () => {}).close()
      else this.#begin(new Http2Exchange(stream, headers, session, this))
    })
  }

  #serveHttp1(socket: Socket): void {
    const session = new Http1Session(socket, this.#authenticator, this.next)
    this.#sessions.set(socket, session)
    socket.once('close', () => this.#forget(session))
    this.#http1.emit('connection', socket)
  }

  #createHttp1(): Http1Server {
    // The sweep replaces the timeouts of Node.js, so that both versions have the same limits.
    const limits = { maxHeaderSize: MAX_HEADER_BYTES, keepAliveTimeout: 0, requestTimeout: 0 }
    const server = createHttp1Server<typeof IncomingMessage>({ ...limits, IncomingMessage: Http1Request })
    const onRequest = (request: IncomingMessage, response: ServerResponse): void => {
      const session = this.#sessions.get(request.socket) as Http1Session | undefined
      if (session === undefined || !session.socket.writable) return
      // The previous request still counts until its response has been flushed.
      if (session.open <= this.#options.streams) this.#begin(new Http1Exchange(request, response, session, this))
      else {
        this.#events.refused(session.address, new MeshError('ERR_LIMIT', 'The client pipelined too many requests'))
        session.cutOff()
      }
    }
    server.on('request', onRequest).on('checkContinue', onRequest)
    server.on('upgrade', (request, socket, head) => {
      const session = this.#sessions.get(socket as Socket) as Http1Session | undefined
      if (session === undefined || session.open > 0 || !socket.writable) socket.destroy()
      else this.#begin(new UpgradeExchange(request, head, session, this))
    })
    server.on('clientError', (error: NodeJS.ErrnoException, socket) => {
      const session = this.#sessions.get(socket as Socket) as Http1Session | undefined
      if (session === undefined || !error.code?.startsWith('HPE_')) socket.destroy()
      // A client may stop uploading once it has the response, as curl does after a 413.
      else if (error.code === 'HPE_INVALID_EOF_STATE' && session.isAnsweredEarly) socket.destroy()
      else if (socket.writable) {
        this.#refuse(session.address, error)
        session.reject(error.code === 'HPE_HEADER_OVERFLOW' ? 431 : 400, new MeshError('ERR_PROTOCOL', error.message))
      }
    })
    return server
  }

  #begin(exchange: HttpExchange): void {
    exchange.session.open++
    this.#exchanges.add(exchange)
    if (this.#isDraining) exchange.endKeepAlive()
    this.#events.asked(exchange)
  }

  /** The node may stop right after any response, and would then reset a request on the same connection. */
  drain(): void {
    this.#isDraining = true
    for (const exchange of this.#exchanges.values()) exchange.endKeepAlive()
  }

  get decoding(): DecodeBudget {
    return this.#options.decoding
  }

  hold(bytes: number, caller: string, mayEvict: boolean): boolean {
    const held = this.#held
    while (!held.fits(this.#options.heldBytes, caller, bytes)) {
      // A caller cannot displace one that holds less.
      const slowest = mayEvict && this.#overdue.find((each) => each.isOverdue && held.of(each.owner) >= held.of(caller))
      if (!slowest) return false
      this.#evict(slowest)
    }
    held.add(caller, bytes)
    return true
  }

  #evict(exchange: HttpExchange): void {
    const summary = `The client's transfer has taken more than ${this.#options.timeout} ms`
    this.refused(exchange, new MeshError('ERR_LIMIT', `${summary}, and the node's buffer for bodies is full.`))
    exchange.evict()
  }

  wrote(session: InboundSession, bytes: number): void {
    const { next } = this
    const { timeout } = this.#options
    const until = Math.max(session.bufferedUntil, next - SWEEP_MS) + (bytes / BYTES_PER_TIMEOUT) * timeout
    session.bufferedUntil = Math.min(until, next + MAX_BUFFERED_TIMEOUTS * timeout)
  }

  release(bytes: number, caller: string): void {
    this.#held.add(caller, -bytes)
  }

  claim(session: InboundSession, caller: string): void {
    if (!this.#sessions.has(session.socket)) return
    this.#charge(session, undefined)
    if (this.#connections.fits(this.#options.connections, caller)) this.#charge(session, caller)
    if (session.owner !== undefined) return
    session.close()
    const summary = `"${caller}" has ${this.#connections.of(caller)} connections, and the listener is full.`
    const error = new MeshError('ERR_OVERLOADED', `${summary} Close some, or raise transports.http2.connections.`)
    this.#events.refused(session.address, error)
    throw error
  }

  #charge(session: InboundSession, owner: string | undefined): void {
    if (session.owner !== undefined) this.#connections.add(session.owner, -1)
    if (owner !== undefined) this.#connections.add(owner, 1)
    session.owner = owner
  }

  #forget(session: InboundSession): void {
    this.#sessions.delete(session.socket)
    this.#charge(session, undefined)
  }

  ended(exchange: HttpExchange): void {
    const { session } = exchange
    this.#exchanges.delete(exchange)
    session.open--
    session.quietSince = Math.max(this.next, session.bufferedUntil)
  }

  refused({ session }: HttpExchange, error: MeshError): void {
    this.#events.refused(session.address, error)
  }

  /**
   * Resets stalled streams and closes idle sessions. Destroys the connection if that has had no effect after a second
   * timeout period.
   */
  #sweep(now: number): void {
    const late = now - this.#options.timeout
    const lost = late - this.#options.timeout
    const wide = new Set<InboundSession>()
    const overdue: HttpExchange[] = []
    for (const exchange of this.#exchanges.values()) {
      if (!exchange.review(late)) this.#evict(exchange)
      if (exchange.isOverdue && exchange.heldBytes > 0) overdue.push(exchange)
      if (exchange.isBufferingLargeBody) wide.add(exchange.session)
      if (exchange.waitingSince > late) exchange.sessionMoved = exchange.session.moved
      if (this.#awaitsTurn(exchange, now - SWEEP_MS)) exchange.onProgress?.()
      if (exchange.waitingSince > late || this.#awaitsTurn(exchange, late)) continue
      if (exchange.isReset) this.#cutOff(exchange.session)
      else {
        if (!exchange.over) this.#events.refused(exchange.session.address, this.#slow())
        exchange.reset(true)
      }
    }
    this.#overdue = overdue.sort((a, b) => a.recentBytes - b.recentBytes)
    for (const session of this.#sessions.values()) {
      session.setWide(wide.has(session))
      if (session.open > 0 || session.quietSince >= late) continue
      if (session.expire()) this.#events.refused(session.address, this.#slow())
      else if (session.quietSince < lost) this.#cutOff(session)
    }
  }

  /** A transfer may wait while others on its connection have advanced after `since`, but not behind endless data. */
  #awaitsTurn({ session, transferSince, sessionMoved }: HttpExchange, since: number): boolean {
    if (transferSince === Number.POSITIVE_INFINITY) return false
    return session.movedAt > since && session.moved - sessionMoved <= this.#options.heldBytes
  }

  #cutOff(session: InboundSession): void {
    this.#events.refused(session.address, this.#slow())
    session.cutOff()
  }

  #slow(): MeshError {
    return new MeshError('ERR_LIMIT', `The client stalled for more than ${this.#options.timeout} ms`)
  }

  #refuse(address: string, cause: Error): void {
    this.#events.refused(address, new MeshError('ERR_PROTOCOL', cause.message, { cause }))
  }

  /** Stops accepting requests. Those in flight get `timeout` ms to finish. */
  async stop(timeout: number): Promise<void> {
    this.#rounds.stop()
    const server = this.#server
    if (server === undefined) return
    const closed = once(server, 'close')
    server.close()
    for (const session of this.#sessions.values()) session.close()
    const timer = this.#clock.after(timeout, () => {
      for (const session of this.#sessions.values()) session.cutOff()
      for (const socket of this.#sockets) socket.destroy()
    })
    await closed
    timer.cancel()
  }
}
