import { once } from 'node:events'
import {
  constants,
  createSecureServer,
  type Http2SecureServer,
  type IncomingHttpHeaders,
  type SecureServerOptions,
  type ServerHttp2Session,
  type ServerHttp2Stream
} from 'node:http2'
import type { AddressInfo, Socket } from 'node:net'
import type { TLSSocket } from 'node:tls'
import { MeshError } from '../../../protocols/errors.ts'
import { MAX_FRAME_BYTES, MAX_HEADER_BYTES, PROTOCOLS } from '../../../protocols/http2/constants.ts'
import { Roster } from '../../core/delivery/roster.ts'
import type { Clock, Gatekeeper } from '../ports.ts'
import { Rounds } from '../rounds.ts'
import type { Certificates } from '../tls/certificates.ts'
import { refusalOf } from '../tls/refusal.ts'
import { Callers, type CallersOptions } from './callers.ts'
import { Exchange, type ExchangeHost } from './exchange.ts'
import { Visitor } from './visitor.ts'

export interface Http2ServerOptions extends CallersOptions {
  /** Started; what it shows, and whom it believes. */
  certificates: Certificates
  gate: Gatekeeper | undefined
  host: string
  /** 0: the system chooses. */
  port: number
  /** Whoever has no certificate of `ca` is refused by the handshake. */
  mutual: boolean
  connections: number
  /** Of one session at a time. */
  streams: number
  /** ms that a client may let the server wait, and that a session may be idle. */
  timeout: number
  /** ms for the TLS handshake. */
  handshakeTimeout: number
  /** Bytes of bodies that are held at one time, of all clients. */
  heldBytes: number
}

export interface Http2ServerEvents {
  /** Takes a request, which it has to answer. */
  asked(exchange: Exchange): void
  /** A client broke a rule and lost a stream, or its session. */
  refused(address: string, error: MeshError): void
}

/** Bytes of a body that may come before they are read: of a stream as for a stream of parts, of a session as for a link. */
const STREAM_WINDOW = 2 ** 20
const SESSION_WINDOW = 2 ** 22
/** Streams that a client may reset at once, and each second: what a reset costs us is worth an attack (CVE-2023-44487). */
const RESETS = { streamResetBurst: 200, streamResetRate: 50 }
const SWEEP = 1_000

/** An HTTP/2 server over TLS. Whatever a client does costs it its own streams or its session, and no memory beyond the bounds. */
export class Http2Server implements ExchangeHost {
  readonly #options: Http2ServerOptions
  readonly #events: Http2ServerEvents
  readonly #clock: Clock
  readonly #callers: Callers
  readonly #visitors = new Map<ServerHttp2Session, Visitor>()
  readonly #exchanges = new Roster<Exchange>()
  /** All connections, also those that have said nothing yet. */
  readonly #sockets = new Set<Socket>()
  #server: Http2SecureServer | undefined
  readonly #rounds: Rounds
  #held = 0

  constructor(options: Http2ServerOptions, events: Http2ServerEvents, clock: Clock) {
    this.#options = options
    this.#events = events
    this.#clock = clock
    this.#callers = new Callers(options)
    this.#rounds = new Rounds(clock, SWEEP, (now) => this.#sweep(now))
  }

  get next(): number {
    return this.#rounds.next
  }

  /** `https://host:port`, once it listens. */
  get url(): string | undefined {
    const address = this.#server?.address() as AddressInfo | null | undefined
    if (!address) return undefined
    return `https://${address.family === 'IPv6' ? `[${address.address}]` : address.address}:${address.port}`
  }

  /** Listens. Rejects with `ERR_LISTEN`. */
  async start(): Promise<void> {
    const server = this.#create()
    this.#server = server
    server.maxConnections = this.#options.connections
    server.on('connection', (socket: Socket) => {
      this.#options.gate?.guest(socket)
      this.#sockets.add(socket)
      socket.on('close', () => this.#sockets.delete(socket))
    })
    let socket: TLSSocket
    server.prependListener('secureConnection', (secured: TLSSocket) => {
      socket = secured
    })
    // Told while the other event still is.
    server.on('session', (session) => this.#visit(session, socket))
    server.on('stream', (stream, headers) => this.#ask(stream, headers))
    server.on('tlsClientError', (error, socket) =>
      this.#events.refused(socket.remoteAddress ?? '', refusalOf(socket, error))
    )
    const { host, port } = this.#options
    server.listen({ port, host, exclusive: true })
    try {
      await once(server, 'listening')
    } catch (cause) {
      throw new MeshError('ERR_LISTEN', `cannot listen on ${host}:${port}: ${(cause as Error).message}`, { cause })
    }
    // A connection that the system could not hand over, for want of descriptors: nobody else would take the error.
    server.on('error', (error) => this.#refuse('', error))
    this.#rounds.start()
  }

  #create(): Http2SecureServer {
    const { certificates, gate, mutual, streams, timeout, handshakeTimeout } = this.#options
    const options: SecureServerOptions & typeof RESETS = {
      ...certificates.secure,
      ...RESETS,
      ALPNCallback: ({ protocols }) => PROTOCOLS.find((protocol) => protocols.includes(protocol)),
      requestCert: mutual || certificates.secure.ca !== undefined,
      rejectUnauthorized: mutual,
      handshakeTimeout,
      // A client that waits for an answer may have gone without a word.
      keepAlive: true,
      keepAliveInitialDelay: timeout,
      maxHeaderListPairs: 128,
      settings: {
        enablePush: false,
        maxConcurrentStreams: streams,
        maxFrameSize: MAX_FRAME_BYTES,
        maxHeaderListSize: MAX_HEADER_BYTES,
        initialWindowSize: STREAM_WINDOW
      }
    }
    const server = createSecureServer(options)
    gate?.attend(server)
    certificates.onChange = (secure) => server.setSecureContext(secure)
    return server
  }

  #visit(session: ServerHttp2Session, socket: TLSSocket): void {
    const visitor = new Visitor(session, socket, this.#callers, this.next)
    if (!this.#options.certificates.admit(socket)) {
      visitor.cutOff()
      return
    }
    this.#visitors.set(session, visitor)
    session.setLocalWindowSize(SESSION_WINDOW)
    session.on('error', (error) => this.#refuse(visitor.address, error))
    session.on('close', () => this.#visitors.delete(session))
  }

  #ask(stream: ServerHttp2Stream, headers: IncomingHttpHeaders): void {
    const visitor = this.#visitors.get(stream.session as ServerHttp2Session)
    if (visitor === undefined) {
      // Its session was closed in the same turn.
      stream.on('error', () => {}).close()
      return
    }
    const exchange = new Exchange(stream, headers, visitor, this)
    visitor.open++
    this.#exchanges.add(exchange)
    this.#events.asked(exchange)
  }

  hold(bytes: number): boolean {
    this.#held += bytes
    return this.#held <= this.#options.heldBytes
  }

  release(bytes: number): void {
    this.#held -= bytes
  }

  ended(exchange: Exchange): void {
    const { visitor } = exchange
    this.#exchanges.delete(exchange)
    visitor.open--
    visitor.quietSince = this.next
  }

  /**
   * Whoever makes the server wait, or has had nothing to ask for long, makes room for others. Who has not taken the news of it after
   * as long again reads nothing at all, and loses the connection.
   */
  #sweep(now: number): void {
    const late = now - this.#options.timeout
    const lost = late - this.#options.timeout
    for (const exchange of this.#exchanges.values()) {
      if (exchange.waitingSince > late) continue
      if (exchange.isReset) this.#cutOff(exchange.visitor)
      else {
        if (!exchange.over) this.#events.refused(exchange.visitor.address, this.#slow())
        exchange.reset(constants.NGHTTP2_ENHANCE_YOUR_CALM)
      }
    }
    for (const visitor of this.#visitors.values()) {
      if (visitor.open > 0 || visitor.quietSince >= late) continue
      if (visitor.quietSince >= lost) visitor.session.close()
      else this.#cutOff(visitor)
    }
  }

  #cutOff(visitor: Visitor): void {
    this.#events.refused(visitor.address, this.#slow())
    visitor.cutOff()
  }

  #slow(): MeshError {
    return new MeshError('ERR_LIMIT', `it let this node wait for more than ${this.#options.timeout} ms`)
  }

  #refuse(address: string, cause: Error): void {
    this.#events.refused(address, new MeshError('ERR_PROTOCOL', cause.message, { cause }))
  }

  /** Takes no more requests; those under way have `timeout` ms to be answered. */
  async stop(timeout: number): Promise<void> {
    this.#rounds.stop()
    const server = this.#server
    if (server === undefined) return
    const closed = once(server, 'close')
    server.close()
    for (const session of this.#visitors.keys()) session.close()
    const timer = this.#clock.after(timeout, () => {
      for (const visitor of this.#visitors.values()) visitor.cutOff()
      for (const socket of this.#sockets) socket.destroy()
    })
    await closed
    timer.cancel()
  }
}
