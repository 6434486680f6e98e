import type { Socket } from 'node:net'
import type { TLSSocket } from 'node:tls'
import type { Authenticator } from './authenticator.ts'

/** An inbound connection in either HTTP version, with its caller's identity and idle time. */
export abstract class InboundSession {
  readonly socket: Socket
  readonly address: string
  /** Requests in flight. */
  open = 0
  /** The caller that the connection is charged to. */
  owner: string | undefined
  /** Monotonic time at which the last request ended or the session opened. */
  quietSince: number
  /** The bytes of slow transfers, and the monotonic time until which they have kept the least rate together. */
  moved = 0
  movedAt = Number.NEGATIVE_INFINITY
  /** Monotonic time until which the client may still be reading from socket buffers, which the server cannot see. */
  bufferedUntil = Number.NEGATIVE_INFINITY
  readonly #callers: Authenticator
  /** Caches the last authentication, since consecutive requests usually carry the same credentials. */
  #authorization: string | undefined
  #name: string | undefined
  #known = false

  constructor(socket: Socket, callers: Authenticator, now: number) {
    this.socket = socket
    this.#callers = callers
    this.quietSince = now
    this.address = `${socket.remoteAddress}:${socket.remotePort}`
  }

  /** Closes the connection once its requests are answered. */
  abstract close(): void

  /** Closes an idle connection. Returns true if the client had stalled in the headers of a request. */
  expire(): boolean {
    this.close()
    return false
  }

  /** Widens or restores the flow-control windows, if the HTTP version has any. */
  setWide(_isWide: boolean): void {}

  cutOff(): void {
    this.socket.destroy()
  }

  /** Returns the caller's name, or undefined if authentication fails. */
  nameOf(authorization: string | undefined): string | undefined {
    if (this.#known && authorization === this.#authorization) return this.#name
    // A plain socket is never `authorized`, so it is not asked for a certificate.
    this.#name = this.#callers.nameOf(authorization, this.socket as TLSSocket)
    this.#authorization = authorization
    this.#known = true
    return this.#name
  }
}
