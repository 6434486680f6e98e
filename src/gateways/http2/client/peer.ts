/** HTTP/2 client for one origin, with pooled connections, reconnect backoff and pings. */

import { type ClientHttp2Stream, constants, type IncomingHttpHeaders, type OutgoingHttpHeaders } from 'node:http2'
import { MeshError } from '../../../../protocols/errors.ts'
import { backoff } from '../../../base/core/retry.ts'
import { afterStall } from '../../../base/deadline.ts'
import type { Clock, RandomSource } from '../../../base/ports.ts'
import { reset } from '../listener/owned-stream.ts'
import { PeerSession, type PeerSessionOptions } from './peer-session.ts'
import { isWhole, type RequestBody, RequestTransfer } from './request-transfer.ts'
import { HttpResponse, interruptedError } from './response.ts'
import { SMALL_BYTES } from './send-window.ts'
import { SessionPool } from './session-pool.ts'

export interface Http2PeerOptions extends PeerSessionOptions {
  /** Added to every request. */
  headers: OutgoingHttpHeaders
}

export interface HttpRequest {
  /** Must include `:method` and `:path`. */
  headers: OutgoingHttpHeaders
  body: RequestBody
  /** For how many ms the request may make no progress. If `transfer` is set, it ends with the response's headers. */
  timeout: number
  /** The caller has chosen the timeout, so progress does not restart it. Default false. */
  isHardLimit?: boolean
  /** Called when the request has a connection. */
  started?: (progress: RequestTransfer) => void
  /** Marks a large or long request, which is kept apart from small ones. Default false. */
  transfer?: boolean
  /** Receives a function that cancels the request. */
  cancellable?: (cancel: () => void) => void
}

/** Exponential reconnect backoff with full jitter. */
const BACKOFF_BASE_MS = 50
const BACKOFF_MAX_MS = 5_000

export class Http2Peer {
  readonly #options: Http2PeerOptions
  readonly #clock: Clock
  readonly #rng: RandomSource
  readonly #pool: SessionPool
  /** Consecutive connection failures, the last error, and the monotonic time at which the backoff ends. */
  #failures = 0
  #failure: unknown
  #until = 0

  constructor(options: Http2PeerOptions, clock: Clock, rng: RandomSource) {
    this.#options = options
    this.#clock = clock
    this.#rng = rng
    this.#pool = new SessionPool({ open: (gone) => this.#open(gone), after: (ms, fn) => clock.after(ms, fn) })
  }

  /** Fails fast with the last error during backoff, so that callers can try another peer. */
  async #open(gone: (session: PeerSession) => void): Promise<PeerSession> {
    if (this.#clock.monotonic() < this.#until) throw this.#failure
    try {
      const session = await PeerSession.open(this.#options, this.#clock, gone)
      this.#failures = 0
      return session
    } catch (error) {
      const wait = backoff(BACKOFF_BASE_MS, this.#failures++, BACKOFF_MAX_MS) * this.#rng.random()
      this.#until = this.#clock.monotonic() + wait
      this.#failure = error
      throw error
    }
  }

  /**
   * Resolves when the response headers arrive. `ERR_PEER_UNREACHABLE` and `ERR_BACKPRESSURE` mean that nothing was
   * sent. Also rejects with `ERR_LINK_CLOSED`, `ERR_TIMEOUT`, `ERR_ABORTED` or the body iterator's error.
   */
  ask(request: HttpRequest): Promise<HttpResponse> {
    return this.#attempt(request, isWhole(request.body))
  }

  async #attempt(request: HttpRequest, mayRepeat: boolean): Promise<HttpResponse> {
    const { headers, body, timeout, isHardLimit, transfer = false, cancellable, started } = request
    let wanted = true
    cancellable?.(() => {
      wanted = false
    })
    const session = await this.#pool.checkout(transfer)
    if (!wanted) {
      this.#pool.checkin(session, transfer)
      throw cancelledError()
    }
    const all = { ...this.#options.headers, ...headers }
    if (isWhole(body) && body.length > SMALL_BYTES) all['content-length'] = Buffer.byteLength(body)
    const stream = this.#request(session, transfer, all, body === '')
    const { promise, resolve, reject } = Promise.withResolvers<IncomingHttpHeaders>()
    stream.on('response', resolve)
    stream.on('error', (cause) => reject(interruptedError(cause)))
    stream.on('close', () => reject(interruptedError()))
    const end = (error: unknown): void => {
      wanted = false
      reject(error)
      reset(stream, constants.NGHTTP2_CANCEL)
    }
    cancellable?.(() => end(cancelledError()))
    const progress = new RequestTransfer(stream, session, this.#clock)
    started?.(progress)
    if (timeout !== Number.POSITIVE_INFINITY) {
      const late = (): void =>
        end(new MeshError('ERR_TIMEOUT', `The peer did not respond within ${timeout} ms. ${progress.describe()}`))
      const timer = isHardLimit
        ? this.#clock.after(timeout, late)
        : afterStall(this.#clock, timeout, () => progress.movedAt, late)
      stream.on(transfer ? 'response' : 'close', () => timer.cancel())
    }
    if (body !== '') progress.send(body)?.catch(end)
    const sentAt = this.#clock.monotonic()
    try {
      return new HttpResponse(stream, await promise, progress)
    } catch (error) {
      // A request that crosses the server's GOAWAY is refused, which proves that it has not run (RFC 9113, section 8.7).
      if (!mayRepeat || !wanted || stream.rstCode !== constants.NGHTTP2_REFUSED_STREAM) throw error
      const spent = isHardLimit ? Math.floor(this.#clock.monotonic() - sentAt) : 0
      return this.#attempt({ ...request, timeout: Math.max(0, timeout - spent) }, false)
    }
  }

  /** The session may have closed since checkout. */
  #request(session: PeerSession, transfer: boolean, headers: OutgoingHttpHeaders, empty: boolean): ClientHttp2Stream {
    try {
      const stream = session.request(headers, empty)
      stream.on('close', () => this.#pool.checkin(session, transfer))
      return stream
    } catch (cause) {
      this.#pool.checkin(session, transfer)
      throw new MeshError('ERR_PEER_UNREACHABLE', `The connection to ${this.#options.origin} is closed`, { cause })
    }
  }

  /**
   * Pings every connection and destroys unresponsive ones. Resolves with a round-trip time in ms, or undefined without
   * a reply. Rejects like `ask`.
   */
  async ping(): Promise<number | undefined> {
    // Probe before checkout, which would block if every connection is full and dead.
    const probed = new Map(Array.from(this.#pool.sessions, (each) => [each, this.#probe(each)]))
    const session = await this.#pool.checkout(false)
    try {
      await Promise.all(probed.values())
      return await (probed.get(session) ?? this.#probe(session))
    } finally {
      this.#pool.checkin(session, false)
    }
  }

  /** TCP takes about 15 minutes to detect a dead peer, and never does on an idle connection. */
  async #probe(session: PeerSession): Promise<number | undefined> {
    // The ping and its answer wait behind the connection's data.
    const late = afterStall(
      this.#clock,
      this.#options.handshakeTimeout,
      () => session.movedAt,
      () => session.destroy()
    )
    try {
      return await session.ping()
    } finally {
      late.cancel()
    }
  }

  close(): void {
    this.#pool.close()
  }
}

function cancelledError(): MeshError {
  return new MeshError('ERR_ABORTED', 'The caller cancelled the request')
}
