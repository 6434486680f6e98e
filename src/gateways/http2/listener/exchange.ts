/** One request and its response in either HTTP version. */

import type { IncomingHttpHeaders } from 'node:http'
import { MeshError } from '../../../../protocols/errors.ts'
import { coalesceChunks } from '../../../../protocols/framing/frame-reader.ts'
import type { IntrusiveSetMember } from '../../../base/core/collections/intrusive-set.ts'
import { creditedUntil } from '../../../base/core/flow/least-rate.ts'
import { type DecodeBudget, DecodeReservation } from '../../../base/decode-budget.ts'
import type { Timer } from '../../../base/ports.ts'
import { BodyReader } from './body-reader.ts'
import type { InboundSession } from './inbound-session.ts'
import { type StreamOwner, WIDEN_AFTER_BYTES } from './owned-stream.ts'

/** Node.js reports only the end of a write, so a response is written in slices that show its progress. */
const SLICE_BYTES = 2 ** 16
/** A client that has just taken `FAST_BYTES` gets larger slices. Socket buffers cannot take that much by themselves. */
const FAST_SLICE_BYTES = 2 ** 20
const FAST_BYTES = 2 ** 23
/** The weight that past bytes keep in `recentBytes` at each sweep. */
const DECAY = 3 / 4

export type ResponseHeaders = Readonly<Record<string, string>>

/** The server facilities that an exchange uses. */
export interface HttpExchangeHost {
  readonly decoding: DecodeBudget
  /** Monotonic time of the next timeout sweep. Used as a cheap timestamp that never causes an early timeout. */
  readonly next: number
  /** Accounts for buffered body bytes. Returns false instead if they exceed the caller's share of the budget. */
  hold(bytes: number, caller: string, mayEvict: boolean): boolean
  release(bytes: number, caller: string): void
  /** Charges a connection to the caller of its latest request. Throws `ERR_OVERLOADED` beyond that caller's share. */
  claim(session: InboundSession, caller: string): void
  /** Notes that bytes were passed to the connection. */
  wrote(session: InboundSession, bytes: number): void
  ended(exchange: HttpExchange): void
  refused(exchange: HttpExchange, error: MeshError): void
}

/**
 * Responds at most once, with `answer` or with `open`, `write` and `end`. The server resets the stream of a client that
 * stalls; see `waitingSince`.
 */
export abstract class HttpExchange implements IntrusiveSetMember, StreamOwner {
  readonly headers: IncomingHttpHeaders
  readonly session: InboundSession
  abstract readonly method: string
  /** The path and the query string. */
  abstract readonly path: string
  /** The host and port that the client addressed. */
  abstract readonly authority: string | undefined
  /** Called if the stream closes before the response has ended, or if a subscription expires. */
  onGone: (() => void) | undefined
  /** Called when the stream has closed: the whole response was written, or the client is gone. */
  onClosed: (() => void) | undefined
  /** Called when a buffered request body or a blocked response advances, or waits behind one that does. */
  onProgress: (() => void) | undefined
  /** Set if the caller's credentials expire. Calls `expire` at that time. */
  scheduleExpiry: ((expire: () => void) => Timer) | undefined
  #expiry: Timer | undefined
  /** Added to the response, whichever route gives it. */
  commonHeaders: ResponseHeaders | undefined
  /** Monotonic time since which the server has been waiting for the client, or infinity. */
  waitingSince = Number.POSITIVE_INFINITY
  /** Monotonic time since which a buffered request body has been arriving or the response blocked, or infinity. */
  transferSince = Number.POSITIVE_INFINITY
  /** The transferred bytes, with an exponential decay. */
  recentBytes = 0
  /** The session's `moved` when the exchange last kept up by itself. */
  sessionMoved = 0
  /** The transfer has outlasted the timeout, so it keeps its memory only while no other needs it. */
  isOverdue = false
  setIndex = -1
  isReset = false
  readonly #host: HttpExchangeHost
  #held = 0
  /** The part of `#held` that is for the response. */
  #heldUnsent = 0
  #owner = ''
  /** The rest of a large write, and the writes after it. */
  #unsent: Uint8Array[] | undefined
  /** The bytes that the stream has taken, and not yet passed on. */
  #blockedBytes = 0
  /** The limit for decoding the body. It reserves the body's share of the node's budget until the exchange closes. */
  readonly limit: DecodeReservation
  #ended = false
  /** The whole request has arrived. */
  protected whole = false
  #whenWritable: PromiseWithResolvers<void> | undefined
  /** Chunks collected for a pending `body()` call. */
  #chunks: Uint8Array[] | undefined
  #maxBytes = 0
  #reader: PromiseWithResolvers<Uint8Array> | undefined
  /** Set by `chunks()`. */
  #inflow: BodyReader | undefined

  constructor(headers: IncomingHttpHeaders, session: InboundSession, host: HttpExchangeHost) {
    this.headers = headers
    this.session = session
    this.#host = host
    this.limit = new DecodeReservation(host.decoding)
  }

  protected abstract get disconnected(): boolean
  protected abstract get headersSent(): boolean
  /** Starts passing the body to `received` and `complete`. */
  protected abstract startReading(): void
  protected abstract resumeReading(): void
  protected abstract sendResponse(status: number, headers: ResponseHeaders, body: Uint8Array | string): void
  protected abstract sendHeaders(status: number, headers: ResponseHeaders, onDrain: () => void): void
  /** Returns false if the write buffer is full. */
  protected abstract sendChunk(bytes: Uint8Array | string): boolean
  protected abstract sendEnd(): void
  protected abstract sendReset(stalled: boolean): void

  /** Tells an HTTP/1.1 client not to reuse the connection. HTTP/2 needs no notice before its GOAWAY frame. */
  endKeepAlive(): void {}

  /** The caller that a static token or a certificate identifies, if any. Expiring tokens are verified elsewhere. */
  get caller(): string | undefined {
    return this.session.nameOf(this.headers.authorization)
  }

  /** Names the authenticated caller, who pays for the connection and the body. Throws `ERR_OVERLOADED`. */
  chargeTo(caller: string): void {
    this.#owner = caller
    if (this.session.owner !== caller) this.#host.claim(this.session, caller)
  }

  get owner(): string {
    return this.#owner
  }

  /** Whether the transfer has lasted beyond a sweep. */
  protected get isSlow(): boolean {
    return this.transferSince < this.#host.next
  }

  get isBufferingLargeBody(): boolean {
    return this.#chunks !== undefined && this.#held >= WIDEN_AFTER_BYTES
  }

  /** Whether the response has ended or the client has disconnected. */
  get over(): boolean {
    return this.#ended || this.disconnected
  }

  /** Buffers the body. Rejects with `ERR_MESSAGE_TOO_LARGE`, `ERR_OVERLOADED`, or `ERR_ABORTED` if it is truncated. */
  body(maxBytes: number): Promise<Uint8Array> {
    if (Number(this.headers['content-length'] ?? 0) > maxBytes) return Promise.reject(tooLarge(maxBytes))
    const reader = Promise.withResolvers<Uint8Array>()
    this.#reader = reader
    this.#chunks = []
    this.#maxBytes = maxBytes
    this.waitingSince = this.transferSince = this.#host.next
    this.startReading()
    return reader.promise
  }

  received(chunk: Uint8Array): boolean {
    if (this.#inflow !== undefined) return this.#inflow.received(chunk)
    const chunks = this.#chunks
    if (chunks === undefined) return true
    const fits = this.#host.hold(chunk.length, this.#owner, !this.isOverdue)
    if (fits) this.#held += chunk.length
    if (fits && this.#held <= this.#maxBytes) {
      chunks.push(chunk)
      coalesceChunks(chunks)
      this.waitingSince = creditedUntil(this.waitingSince, chunk.length, this.#host.next)
      this.#moved(chunk.length)
      return true
    }
    this.#refuseBody(fits ? tooLarge(this.#maxBytes) : bufferFull())
    return true
  }

  #refuseBody(error: MeshError): void {
    this.#chunks = undefined
    this.#endTransfer()
    this.#release(this.#held)
    this.#reader!.reject(error)
  }

  /** A transfer that ends within one sweep delays no other stream, so it does not count for the session. */
  #moved(bytes: number): void {
    const { session } = this
    const { next } = this.#host
    this.recentBytes += bytes
    this.onProgress?.()
    if (!this.isSlow) return
    session.moved += bytes
    session.movedAt = creditedUntil(Math.max(session.movedAt, this.transferSince), bytes, next)
  }

  #endTransfer(): void {
    this.transferSince = Number.POSITIVE_INFINITY
    this.isOverdue = false
    this.#release(this.#heldUnsent)
  }

  #release(bytes: number): void {
    if (bytes > 0) this.#host.release(bytes, this.#owner)
    this.#held -= bytes
    this.#heldUnsent = 0
  }

  /** Call at each sweep. From `late` on, an unsent response is charged like a request. Returns false if it does not fit. */
  review(late: number): boolean {
    this.recentBytes *= DECAY
    if (this.isOverdue || this.transferSince > late) return true
    this.isOverdue = true
    if (this.#ended) this.limit.release()
    // A slice retains its whole buffer.
    const buffers = new Set(this.#unsent?.map(({ buffer }) => buffer))
    const bytes = buffers.values().reduce((sum, { byteLength }) => sum + byteLength, 0)
    if (bytes > 0 && !this.#host.hold(bytes, this.#owner, false)) return false
    this.#held += bytes
    this.#heldUnsent = bytes
    return true
  }

  get heldBytes(): number {
    return this.#held
  }

  /** Ends the transfer, and frees its memory at once. */
  evict(): void {
    if (this.#chunks !== undefined) this.#refuseBody(bufferFull())
    else {
      this.reset(true)
      this.#release(this.#held)
    }
  }

  complete(): void {
    if (this.whole) return
    if (this.#whenWritable === undefined) {
      this.waitingSince = Number.POSITIVE_INFINITY
      this.#endTransfer()
    }
    this.whole = true
    this.#inflow?.complete()
    const chunks = this.#chunks
    if (chunks === undefined) return
    this.#chunks = undefined
    this.#reader!.resolve(chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks))
  }

  /** Streams the body. Throws `ERR_ABORTED` if it is truncated. */
  chunks(): AsyncIterable<Uint8Array> {
    this.#inflow = new BodyReader({
      brokenOff,
      resume: () => this.resumeReading(),
      waits: (waiting) => {
        if (this.#whenWritable === undefined) this.waitingSince = waiting ? this.#host.next : Number.POSITIVE_INFINITY
      }
    })
    this.startReading()
    return this.#inflow
  }

  /** Sends a complete response. If headers were already sent, resets the stream so that the client sees the failure. */
  answer(status: number, headers: ResponseHeaders, body: Uint8Array | string): void {
    if (this.over) return
    if (this.headersSent) {
      this.reset()
      return
    }
    const all = withCommon(headers, this.commonHeaders)
    if (body.length <= SLICE_BYTES || this.method === 'HEAD') {
      this.sendResponse(status, all, body)
      this.#host.wrote(this.session, body.length)
      this.#blockedBytes = body.length
      this.#answered()
      return
    }
    const bytes = bytesOf(body)
    this.sendHeaders(status, { ...all, 'content-length': `${bytes.length}` }, () => this.#drained())
    this.write(bytes)
    this.end()
  }

  /** Tells the operator that the request is about to be answered with status 413. */
  reportTooLarge(reason: string): void {
    if (!this.over) this.#host.refused(this, new MeshError('ERR_MESSAGE_TOO_LARGE', reason))
  }

  /**
   * Sends the headers of a streamed response. A subscription ends when the caller's credentials expire, while a call
   * runs to its end. Every streamed response to a GET request is a subscription.
   */
  open(status: number, headers: ResponseHeaders, isSubscription?: () => boolean): void {
    if (this.over) return
    this.sendHeaders(status, withCommon(headers, this.commonHeaders), () => this.#drained())
    this.#expiry = this.scheduleExpiry?.(() => {
      if (this.over || !(this.method === 'GET' || isSubscription?.())) return
      this.end()
      this.onGone?.()
    })
  }

  /** Always accepts the bytes. The caller must await `whenWritable()` for backpressure. */
  write(bytes: Uint8Array | string): void {
    if (this.over || this.isReset) return
    if (this.#unsent === undefined && bytes.length <= SLICE_BYTES) this.#send(bytes)
    else {
      this.#unsent ??= []
      this.#unsent.push(bytesOf(bytes))
      if (this.#whenWritable === undefined) this.#flush()
    }
  }

  /** Returns false if the stream is now blocked. */
  #send(bytes: Uint8Array | string): boolean {
    this.#host.wrote(this.session, bytes.length)
    if (this.sendChunk(bytes)) return true
    this.#blockedBytes += bytes.length
    this.#awaitReader()
    this.#whenWritable ??= Promise.withResolvers()
    return false
  }

  /** Returns false if the stream is blocked again. */
  #flush(): boolean {
    const unsent = this.#unsent
    if (unsent === undefined) return true
    const size = this.recentBytes >= FAST_BYTES ? FAST_SLICE_BYTES : SLICE_BYTES
    for (let bytes = unsent.shift(); bytes !== undefined; bytes = unsent.shift()) {
      if (bytes.length > size) unsent.unshift(bytes.subarray(size))
      if (this.disconnected || !this.#send(bytes.subarray(0, size))) return false
    }
    this.#unsent = undefined
    if (this.#ended) this.sendEnd()
    return true
  }

  #awaitReader(): void {
    const { next } = this.#host
    this.waitingSince = Math.max(next, this.session.bufferedUntil)
    this.transferSince = Math.min(this.transferSince, next)
  }

  /** Resolves when the stream drains or closes. Undefined if it is writable now. */
  whenWritable(): Promise<void> | undefined {
    return this.#whenWritable?.promise
  }

  end(): void {
    if (this.over) return
    if (this.#unsent === undefined) this.sendEnd()
    this.#answered()
  }

  #answered(): void {
    this.#ended = true
    this.#awaitReader()
  }

  /** Resets the stream, which tells the client that the response is incomplete. */
  reset(stalled = false): void {
    this.#unsent = undefined
    this.#endTransfer()
    this.sendReset(stalled)
    this.isReset = true
    // The client gets another timeout period to read the reset.
    this.waitingSince = this.#host.next
  }

  #drained(): void {
    if (this.isReset) return
    this.#moved(this.#blockedBytes)
    this.#blockedBytes = 0
    if (!this.#flush()) return
    if (this.#ended) this.#awaitReader()
    else this.#unblock()
  }

  #unblock(): void {
    this.waitingSince = Number.POSITIVE_INFINITY
    this.#endTransfer()
    this.#whenWritable?.resolve()
    this.#whenWritable = undefined
  }

  closed(): void {
    this.#expiry?.cancel()
    const answered = this.#ended
    this.#ended = true
    if (answered && !this.isReset && this.#unsent === undefined) this.#moved(this.#blockedBytes)
    this.#unsent = undefined
    this.#unblock()
    if (this.#chunks !== undefined) this.#reader!.reject(brokenOff())
    this.#chunks = undefined
    this.#inflow?.closed()
    this.#release(this.#held)
    this.limit.release()
    this.#host.ended(this)
    if (!answered) this.onGone?.()
    this.onClosed?.()
  }
}

function withCommon(own: ResponseHeaders, common: ResponseHeaders | undefined): ResponseHeaders {
  if (common === undefined) return own
  return { ...own, ...common, ...(own.vary && common.vary && { vary: `${own.vary}, ${common.vary}` }) }
}

function bytesOf(body: Uint8Array | string): Uint8Array {
  return typeof body === 'string' ? Buffer.from(body) : body
}

function bufferFull(): MeshError {
  return new MeshError('ERR_OVERLOADED', "The node's buffer for request bodies is full. Retry later.")
}

function brokenOff(): MeshError {
  return new MeshError('ERR_ABORTED', 'The client aborted the request')
}

function tooLarge(maxBytes: number): MeshError {
  return new MeshError(
    'ERR_MESSAGE_TOO_LARGE',
    `The body exceeds the limit of ${maxBytes} bytes; send larger data as a stream`
  )
}
