import type { ServerHttp2Session } from 'node:http2'
import type { TLSSocket } from 'node:tls'
import type { Authenticator } from './authenticator.ts'

/** An inbound HTTP/2 session, with its caller's identity and idle time. */
export class InboundSession {
  readonly session: ServerHttp2Session
  readonly address: string
  /** Requests in flight. */
  open = 0
  /** Monotonic time at which the last request ended or the session opened. */
  quietSince: number
  readonly #callers: Authenticator
  readonly #socket: TLSSocket
  /** Caches the last authentication, since consecutive requests usually carry the same credentials. */
  #authorization: string | undefined
  #name: string | undefined
  #known = false

  constructor(session: ServerHttp2Session, socket: TLSSocket, callers: Authenticator, now: number) {
    this.session = session
    this.#socket = socket
    this.#callers = callers
    this.quietSince = now
    this.address = `${socket.remoteAddress}:${socket.remotePort}`
  }

  /** Also destroys the socket, because the session would wait indefinitely for the client to read pending data. */
  cutOff(): void {
    this.session.destroy()
    this.#socket.destroy()
  }

  /** Returns the caller's name, or undefined if authentication fails. */
  nameOf(authorization: string | undefined): string | undefined {
    if (this.#known && authorization === this.#authorization) return this.#name
    this.#name = this.#callers.nameOf(authorization, this.#socket)
    this.#authorization = authorization
    this.#known = true
    return this.#name
  }
}
