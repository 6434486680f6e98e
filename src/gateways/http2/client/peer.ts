/** HTTP/2 client for one origin, with pooled connections, reconnect backoff and pings. */

import { type ClientHttp2Stream, constants, type IncomingHttpHeaders, type OutgoingHttpHeaders } from 'node:http2'
import { MeshError } from '../../../../protocols/errors.ts'
import { backoff } from '../../../base/core/retry.ts'
import type { Clock, RandomSource } from '../../../base/ports.ts'
import { PeerSession, type PeerSessionOptions } from './peer-session.ts'
import { HttpResponse, interruptedError } from './response.ts'
import { SessionPool } from './session-pool.ts'

export interface Http2PeerOptions extends PeerSessionOptions {
  /** Added to every request. */
  headers: OutgoingHttpHeaders
}

export interface HttpRequest {
  /** Must include `:method` and `:path`. */
  headers: OutgoingHttpHeaders
  body: Uint8Array | string | AsyncIterable<readonly Uint8Array[]>
  /** Timeout in ms for the whole response, or only for its headers if `transfer` is set. */
  timeout: number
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
      const session = await PeerSession.open(this.#options, gone)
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
  async ask({ headers, body, timeout, transfer = false, cancellable }: HttpRequest): Promise<HttpResponse> {
    let wanted = true
    cancellable?.(() => {
      wanted = false
    })
    const session = await this.#pool.checkout(transfer)
    if (!wanted) {
      this.#pool.checkin(session, transfer)
      throw cancelledError()
    }
    const stream = this.#request(session, transfer, { ...this.#options.headers, ...headers }, body === '')
    const { promise, resolve, reject } = Promise.withResolvers<IncomingHttpHeaders>()
    stream.on('response', resolve)
    stream.on('error', (cause) => reject(interruptedError(cause)))
    stream.on('close', () => reject(interruptedError()))
    const end = (error: unknown): void => {
      reject(error)
      stream.close(constants.NGHTTP2_CANCEL)
    }
    cancellable?.(() => end(cancelledError()))
    const late = (): void => end(new MeshError('ERR_TIMEOUT', `no response within ${timeout} ms`))
    const timer = timeout === Number.POSITIVE_INFINITY ? undefined : this.#clock.after(timeout, late)
    stream.on(transfer ? 'response' : 'close', () => timer?.cancel())
    if (typeof body === 'object' && Symbol.asyncIterator in body) write(stream, body).catch(end)
    else if (body !== '') stream.end(body)
    return new HttpResponse(stream, await promise)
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
    const late = this.#clock.after(this.#options.handshakeTimeout, () => session.destroy())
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

async function write(stream: ClientHttp2Stream, body: AsyncIterable<readonly Uint8Array[]>): Promise<void> {
  let room: PromiseWithResolvers<void> | undefined
  const go = (): void => room?.resolve()
  stream.on('drain', go)
  stream.on('close', go)
  for await (const chunks of body) {
    if (stream.closed || stream.destroyed) return
    let free = true
    for (const chunk of chunks) free = stream.write(chunk)
    if (free) continue
    room = Promise.withResolvers()
    await room.promise
  }
  stream.end()
}
