import { type ClientHttp2Stream, constants, type IncomingHttpHeaders, type OutgoingHttpHeaders } from 'node:http2'
import { MeshError } from '../../../../protocols/errors.ts'
import type { Clock, Dice, Gatekeeper } from '../../ports.ts'
import type { Certificates } from '../../tls/certificates.ts'
import { PeerSession } from './peer-session.ts'
import { Pool } from './pool.ts'
import { brokenOff, Response } from './response.ts'

export interface Http2PeerOptions {
  /** `https://host:port` */
  origin: string
  /** Started; what it is shown, and whether it is believed. */
  certificates: Certificates
  /** Of every request: who asks. */
  headers: OutgoingHttpHeaders
  /** ms to connect, and to answer a ping. */
  handshakeTimeout: number
  gate?: Gatekeeper | undefined
}

export interface Ask {
  /** With `:method` and `:path`. */
  headers: OutgoingHttpHeaders
  /** A whole body, or one that is made as it is sent. */
  body: Uint8Array | string | AsyncIterable<readonly Uint8Array[]>
  /** ms until the response is there: all of it, or of a transfer its beginning. */
  timeout: number
  /** Large, or long: it keeps away from what is neither. Default false. */
  transfer?: boolean
  /** Is given what ends the request early. */
  cancellable?: (cancel: () => void) => void
}

/** ms between attempts to connect: doubling, with full jitter, as between those of links. */
const FIRST = 50
const SLOWEST = 5_000

/** A server that this node asks over HTTP/2. */
export class Http2Peer {
  readonly #options: Http2PeerOptions
  readonly #clock: Clock
  readonly #dice: Dice
  readonly #pool: Pool
  /** Attempts to connect that failed in a row, with what the last one met, and until when (monotonic ms) that is the answer. */
  #failures = 0
  #failure: unknown
  #until = 0

  constructor(options: Http2PeerOptions, clock: Clock, dice: Dice) {
    this.#options = options
    this.#clock = clock
    this.#dice = dice
    this.#pool = new Pool({ open: (gone) => this.#open(gone), after: (ms, fn) => clock.after(ms, fn) })
  }

  /** Who was not reached is not tried again at once: whoever asks meanwhile hears so, and may ask another. */
  async #open(gone: (session: PeerSession) => void): Promise<PeerSession> {
    if (this.#clock.monotonic() < this.#until) throw this.#failure
    const { origin, certificates, handshakeTimeout, gate } = this.#options
    try {
      const session = await PeerSession.open(origin, certificates, handshakeTimeout, gate, gone)
      this.#failures = 0
      return session
    } catch (error) {
      const wait = Math.min(SLOWEST, FIRST * 2 ** this.#failures++) * this.#dice.random()
      this.#until = this.#clock.monotonic() + wait
      this.#failure = error
      throw error
    }
  }

  /**
   * Resolves when the response begins. Rejects with `ERR_PEER_UNREACHABLE` and `ERR_BACKPRESSURE` (nothing was sent),
   * `ERR_LINK_CLOSED`, `ERR_TIMEOUT`, `ERR_ABORTED`, and with what the body threw.
   */
  async ask({ headers, body, timeout, transfer = false, cancellable }: Ask): Promise<Response> {
    let wanted = true
    cancellable?.(() => {
      wanted = false
    })
    const session = await this.#pool.checkout(transfer)
    if (!wanted) {
      this.#pool.checkin(session, transfer)
      throw left()
    }
    const stream = this.#request(session, transfer, { ...this.#options.headers, ...headers }, body === '')
    const { promise, resolve, reject } = Promise.withResolvers<IncomingHttpHeaders>()
    stream.on('response', resolve)
    stream.on('error', (cause) => reject(brokenOff(cause)))
    stream.on('close', () => reject(brokenOff()))
    const end = (error: unknown): void => {
      reject(error)
      stream.close(constants.NGHTTP2_CANCEL)
    }
    cancellable?.(() => end(left()))
    const late = (): void => end(new MeshError('ERR_TIMEOUT', `no response within ${timeout} ms`))
    const timer = timeout === Number.POSITIVE_INFINITY ? undefined : this.#clock.after(timeout, late)
    stream.on(transfer ? 'response' : 'close', () => timer?.cancel())
    if (typeof body === 'object' && Symbol.asyncIterator in body) write(stream, body).catch(end)
    else if (body !== '') stream.end(body)
    return new Response(stream, await promise)
  }

  /** It may have been closed since it was handed out. */
  #request(session: PeerSession, transfer: boolean, headers: OutgoingHttpHeaders, empty: boolean): ClientHttp2Stream {
    try {
      const stream = session.request(headers, empty)
      stream.on('close', () => this.#pool.checkin(session, transfer))
      return stream
    } catch (cause) {
      this.#pool.checkin(session, transfer)
      throw new MeshError('ERR_PEER_UNREACHABLE', `the connection to ${this.#options.origin} is gone`, { cause })
    }
  }

  /** ms of a round trip; undefined where the peer did not answer. Ends every connection on which it does not. Rejects as `ask`. */
  async ping(): Promise<number | undefined> {
    // First, since those that are full have no room for whoever asks, and may be so for as long as they are dead.
    const probed = new Map(Array.from(this.#pool.sessions, (each) => [each, this.#probe(each)]))
    const session = await this.#pool.checkout(false)
    try {
      await Promise.all(probed.values())
      return await (probed.get(session) ?? this.#probe(session))
    } finally {
      this.#pool.checkin(session, false)
    }
  }

  /** Of a peer that went without a word TCP would tell after a quarter of an hour, and never where nothing is sent. */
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

function left(): MeshError {
  return new MeshError('ERR_ABORTED', 'the caller waits no longer')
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
