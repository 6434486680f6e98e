import { type ClientHttp2Session, type ClientHttp2Stream, connect, type OutgoingHttpHeaders } from 'node:http2'
import { connect as connectTls, type TLSSocket } from 'node:tls'
import { MeshError } from '../../../../protocols/errors.ts'
import { MAX_FRAME_BYTES, MAX_STREAMS, PROTOCOLS } from '../../../../protocols/http2/constants.ts'
import { gatedConnect } from '../../gated-connect.ts'
import type { Gatekeeper } from '../../ports.ts'
import type { Certificates } from '../../tls/certificates.ts'

/** As the server's: what may come of a response before it is read. */
const STREAM_WINDOW = 2 ** 20
const SESSION_WINDOW = 2 ** 22

/** One connection to a peer, with room for as many requests at a time as the peer allows. */
export class PeerSession {
  /** Requests under way. */
  open = 0
  /** Something large is under way: what is small takes another connection while there is one. */
  bulk = 0
  closed = false
  readonly #session: ClientHttp2Session
  readonly #gone: (session: PeerSession) => void

  private constructor(session: ClientHttp2Session, gone: (session: PeerSession) => void) {
    this.#session = session
    this.#gone = gone
  }

  /** Rejects with `ERR_PEER_UNREACHABLE` or `ERR_FORBIDDEN`. Calls `gone` when the connection becomes unusable. */
  static async open(
    origin: string,
    certificates: Certificates,
    timeout: number,
    gate: Gatekeeper | undefined,
    gone: (session: PeerSession) => void
  ): Promise<PeerSession> {
    const { hostname, port } = new URL(origin)
    const host = hostname.replace(/^\[|\]$/g, '')
    const socket: TLSSocket = gatedConnect(gate, { host, port: Number(port || 443) }, (target) =>
      connectTls({ ...certificates.secure, ...target, servername: nameOf(host), ALPNProtocols: [...PROTOCOLS] })
    )
    const session = connect(origin, {
      createConnection: () => socket,
      settings: { enablePush: false, maxFrameSize: MAX_FRAME_BYTES, initialWindowSize: STREAM_WINDOW }
    })
    const { promise, resolve, reject } = Promise.withResolvers<void>()
    // Its settings say how many requests it takes.
    session.once('remoteSettings', () => resolve())
    session.on('error', reject)
    session.once('close', () => reject(new Error('the connection was closed')))
    session.setTimeout(timeout, () => session.destroy(new Error('nothing was heard')))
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
    const peer = new PeerSession(session, gone)
    session.on('goaway', () => peer.#end())
    session.on('close', () => peer.#end())
    return peer
  }

  get room(): boolean {
    return !this.closed && this.open < (this.#session.remoteSettings.maxConcurrentStreams ?? MAX_STREAMS)
  }

  request(headers: OutgoingHttpHeaders, endStream: boolean): ClientHttp2Stream {
    return this.#session.request(headers, { endStream })
  }

  /** ms of a round trip; undefined where the connection is gone. */
  ping(): Promise<number | undefined> {
    return new Promise((resolve) => {
      const session = this.#session
      const gone = (): void => resolve(undefined)
      const sent =
        !this.closed &&
        session.ping((error, duration) => {
          session.off('close', gone)
          resolve(error ? undefined : duration)
        })
      if (sent) session.once('close', gone)
      else gone()
    })
  }

  /** What is under way goes on. */
  close(): void {
    this.#end()
    this.#session.close()
  }

  /** What is under way breaks off. */
  destroy(): void {
    this.#end()
    this.#session.destroy(new Error('this node gave the connection up'))
  }

  #end(): void {
    if (this.closed) return
    this.closed = true
    this.#gone(this)
  }
}

/** An address is no name that a server could be asked for (RFC 6066 §3). */
function nameOf(host: string): string {
  return /^[\d.]+$|:/.test(host) ? '' : host
}
