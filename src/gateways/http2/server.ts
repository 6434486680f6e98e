/** HTTP/2 server over TLS with limits on connections, buffered bytes and slow clients. */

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
import { IntrusiveSet } from '../../base/core/intrusive-set.ts'
import { PeriodicCheck } from '../../base/periodic-check.ts'
import type { Clock, Gatekeeper } from '../../base/ports.ts'
import type { TlsCertificates } from '../../system/tls/certificates.ts'
import { refusalOf } from '../../system/tls/refusal.ts'
import { Authenticator, type AuthenticatorOptions } from './authenticator.ts'
import { HttpExchange, type HttpExchangeHost } from './exchange.ts'
import { InboundSession } from './inbound-session.ts'

export interface Http2ServerOptions extends AuthenticatorOptions {
  /** The server certificate and trusted authorities. Must be started. */
  certificates: TlsCertificates
  gate: Gatekeeper | undefined
  host: string
  /** 0 picks a free port. */
  port: number
  /** Requires a trusted client certificate in the handshake. */
  mutual: boolean
  connections: number
  /** Maximum concurrent streams per session. */
  streams: number
  /** Time in ms that a client may stall or stay idle. */
  timeout: number
  /** TLS handshake timeout in ms. */
  handshakeTimeout: number
  /** Budget for buffered request bodies across all clients. */
  heldBytes: number
}

export interface Http2ServerEvents {
  /** Handles a request, and must respond to it. */
  asked(exchange: HttpExchange): void
  /** Called when a client's stream or session is closed for a violation. */
  refused(address: string, error: MeshError): void
}

/** Flow-control windows in bytes. They match the credit windows of reply streams and links. */
const STREAM_WINDOW = 2 ** 20
const SESSION_WINDOW = 2 ** 22
/** Rate limit against the HTTP/2 rapid reset attack (CVE-2023-44487). */
const RESETS = { streamResetBurst: 200, streamResetRate: 50 }
const SWEEP_MS = 1_000

/** A misbehaving client loses only its own streams or session, and its memory use is bounded. */
export class Http2Server implements HttpExchangeHost {
  readonly #options: Http2ServerOptions
  readonly #events: Http2ServerEvents
  readonly #clock: Clock
  readonly #authenticator: Authenticator
  readonly #sessions = new Map<ServerHttp2Session, InboundSession>()
  readonly #exchanges = new IntrusiveSet<HttpExchange>()
  /** Includes sockets that have not completed the handshake. */
  readonly #sockets = new Set<Socket>()
  #server: Http2SecureServer | undefined
  readonly #rounds: PeriodicCheck
  #held = 0

  constructor(options: Http2ServerOptions, events: Http2ServerEvents, clock: Clock) {
    this.#options = options
    this.#events = events
    this.#clock = clock
    this.#authenticator = new Authenticator(options)
    this.#rounds = new PeriodicCheck(clock, SWEEP_MS, (now) => this.#sweep(now))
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
    // Emitted synchronously during 'secureConnection', so `socket` belongs to this session.
    server.on('session', (session) => this.#onSession(session, socket))
    server.on('stream', (stream, headers) => this.#onStream(stream, headers))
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
    // Accept errors, such as running out of file descriptors, would otherwise be unhandled.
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
      // Detects clients that vanish while waiting for a response.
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

  #onSession(session: ServerHttp2Session, socket: TLSSocket): void {
    const visitor = new InboundSession(session, socket, this.#authenticator, this.next)
    if (!this.#options.certificates.admit(socket)) {
      visitor.cutOff()
      return
    }
    this.#sessions.set(session, visitor)
    session.setLocalWindowSize(SESSION_WINDOW)
    session.on('error', (error) => this.#refuse(visitor.address, error))
    session.on('close', () => this.#sessions.delete(session))
  }

  #onStream(stream: ServerHttp2Stream, headers: IncomingHttpHeaders): void {
    const visitor = this.#sessions.get(stream.session as ServerHttp2Session)
    if (visitor === undefined) {
      // The session closed in this event loop iteration.
      stream.on('error', () => {}).close()
      return
    }
    const exchange = new HttpExchange(stream, headers, visitor, this)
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

  ended(exchange: HttpExchange): void {
    const { visitor } = exchange
    this.#exchanges.delete(exchange)
    visitor.open--
    visitor.quietSince = this.next
  }

  /**
   * Resets stalled streams and closes idle sessions. Destroys the connection if that has had no effect after a second
   * timeout period.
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
    for (const visitor of this.#sessions.values()) {
      if (visitor.open > 0 || visitor.quietSince >= late) continue
      if (visitor.quietSince >= lost) visitor.session.close()
      else this.#cutOff(visitor)
    }
  }

  #cutOff(visitor: InboundSession): void {
    this.#events.refused(visitor.address, this.#slow())
    visitor.cutOff()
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
    for (const session of this.#sessions.keys()) session.close()
    const timer = this.#clock.after(timeout, () => {
      for (const visitor of this.#sessions.values()) visitor.cutOff()
      for (const socket of this.#sockets) socket.destroy()
    })
    await closed
    timer.cancel()
  }
}
