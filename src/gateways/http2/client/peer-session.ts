/** One outbound HTTP/2 connection in a session pool. */

import { type ClientHttp2Session, type ClientHttp2Stream, connect, type OutgoingHttpHeaders } from 'node:http2'
import { connect as connectTls, type TLSSocket } from 'node:tls'
import { MeshError } from '../../../../protocols/errors.ts'
import { MAX_FRAME_BYTES, MAX_STREAMS, PROTOCOLS } from '../../../../protocols/http2/constants.ts'
import type { Clock, Gatekeeper } from '../../../base/ports.ts'
import { gatedConnect } from '../../../system/gated-connect.ts'
import type { TlsCertificates } from '../../../system/tls/certificates.ts'
import { SESSION_WINDOW, STREAM_WINDOW, setWindows } from '../listener/owned-stream.ts'
import { SendWindow } from './send-window.ts'

/** The send window has a few pings in flight, and one more for each stream that ends. */
const MAX_PINGS = 500

export interface PeerSessionOptions {
  /** `https://host:port` */
  origin: string
  /** The client certificate and trusted authorities. Must be started. */
  certificates: TlsCertificates
  /** Timeout in ms for connecting, and for a ping on a connection that carries nothing. */
  handshakeTimeout: number
  gate?: Gatekeeper | undefined
}

export class PeerSession {
  /** Requests in flight. */
  open = 0
  /** Bulk transfers in flight. Small requests prefer connections that have none. */
  bulk = 0
  closed = false
  /** The bytes of all response bodies, and the monotonic time of the last. */
  received = 0
  receivedAt = Number.NEGATIVE_INFINITY
  /** The large responses that are arriving. */
  downloads = 0
  readonly window: SendWindow
  #isWide = false
  readonly #pings = new Set<(roundTrip: number | undefined) => void>()
  readonly #session: ClientHttp2Session
  readonly #gone: (session: PeerSession) => void

  private constructor(session: ClientHttp2Session, clock: Clock, gone: (session: PeerSession) => void) {
    this.window = new SendWindow(clock, () => this.ping())
    session.once('close', () => {
      for (const resolve of this.#pings) resolve(undefined)
    })
    this.#session = session
    this.#gone = gone
  }

  /** Rejects with `ERR_PEER_UNREACHABLE` or `ERR_FORBIDDEN`. Calls `gone` when the connection becomes unusable. */
  static async open(
    options: PeerSessionOptions,
    clock: Clock,
    gone: (session: PeerSession) => void
  ): Promise<PeerSession> {
    const { origin, certificates, handshakeTimeout, gate } = options
    const { hostname, port } = new URL(origin)
    const host = hostname.replace(/^\[|\]$/g, '')
    const socket: TLSSocket = gatedConnect(gate, { host, port: Number(port || 443) }, (target) =>
      connectTls({ ...certificates.secure, ...target, servername: nameOf(host), ALPNProtocols: [...PROTOCOLS] })
    )
    const session = connect(origin, {
      createConnection: () => socket,
      maxOutstandingPings: MAX_PINGS,
      settings: { enablePush: false, maxFrameSize: MAX_FRAME_BYTES, initialWindowSize: STREAM_WINDOW }
    })
    const { promise, resolve, reject } = Promise.withResolvers<void>()
    // Wait for the peer's settings, which carry its concurrent stream limit.
    session.once('remoteSettings', () => resolve())
    session.on('error', reject)
    session.once('close', () => reject(new Error('the connection was closed')))
    session.setTimeout(handshakeTimeout, () => session.destroy(new Error('the handshake timed out')))
    try {
      await promise
      if (!certificates.admit(socket)) throw new Error('its certificate is revoked')
    } catch (cause) {
      session.destroy()
      if (cause instanceof MeshError) throw cause
      const why = cause instanceof Error ? cause.message : String(cause)
      throw new MeshError('ERR_PEER_UNREACHABLE', `${origin} cannot be reached: ${why}`, { cause })
    }
    session.setTimeout(0)
    session.setLocalWindowSize(SESSION_WINDOW)
    const peer = new PeerSession(session, clock, gone)
    session.on('goaway', () => peer.#end())
    session.on('close', () => peer.#end())
    return peer
  }

  get hasCapacity(): boolean {
    return !this.closed && this.open < (this.#session.remoteSettings.maxConcurrentStreams ?? MAX_STREAMS)
  }

  /** When data last advanced in either direction, in monotonic ms. */
  get movedAt(): number {
    return Math.max(this.receivedAt, this.window.confirmedAt)
  }

  /** A streamed response keeps the narrow window, which bounds what a slow reader leaves in memory. */
  widen(): void {
    if (!this.#isWide && this.bulk === 0) this.#isWide = setWindows(this.#session, true)
  }

  request(headers: OutgoingHttpHeaders, endStream: boolean): ClientHttp2Stream {
    if (this.#isWide && this.bulk > 0) this.#isWide = setWindows(this.#session, false)
    return this.#session.request(headers, { endStream })
  }

  /** Resolves with the round-trip time in ms, or undefined if the connection has closed. */
  ping(): Promise<number | undefined> {
    return new Promise((resolve) => {
      const sent =
        !this.closed &&
        !this.#session.destroyed &&
        this.#session.ping((error, duration) => {
          this.#pings.delete(resolve)
          if (!error) this.window.measured(duration)
          resolve(error ? undefined : duration)
        })
      if (sent) this.#pings.add(resolve)
      else resolve(undefined)
    })
  }

  /** Lets requests in flight finish. */
  close(): void {
    this.#end()
    this.#session.close()
  }

  /** Aborts requests in flight. */
  destroy(): void {
    this.#end()
    this.#session.destroy(new Error('This node closed the connection'))
  }

  #end(): void {
    if (this.closed) return
    this.closed = true
    this.#gone(this)
  }
}

/** SNI must not contain an IP address (RFC 6066 §3). */
function nameOf(host: string): string {
  return /^[\d.]+$|:/.test(host) ? '' : host
}
