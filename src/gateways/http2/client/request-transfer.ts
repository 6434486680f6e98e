/** Writes the body of one request, and follows its progress in both directions. */

import type { ClientHttp2Stream } from 'node:http2'
import { creditedUntil } from '../../../base/core/flow/least-rate.ts'
import type { Clock } from '../../../base/ports.ts'
import { WIDE_SESSION_WINDOW, WIDEN_AFTER_BYTES } from '../listener/owned-stream.ts'
import type { PeerSession } from './peer-session.ts'
import { type Receipt, SMALL_BYTES } from './send-window.ts'

/** Packet loss can halt a large transfer for longer than a request's timeout. Pings detect a dead connection. */
const HALT_MS = 10_000

export type RequestBody = Uint8Array | string | AsyncIterable<readonly Uint8Array[]>

export function isWhole(body: RequestBody): body is Uint8Array | string {
  return typeof body === 'string' || body instanceof Uint8Array
}

export class RequestTransfer {
  readonly #stream: ClientHttp2Stream
  readonly #session: PeerSession
  readonly #clock: Clock
  #sent = 0
  #received = 0
  #awaitsTurn = false
  #isDownload = false
  /** Confirms the written part of the body, or the data ahead of a small body. */
  #receipt: Receipt | undefined
  #movedAt: number
  /** The session's received bytes that have counted for this request, and the most that may. */
  #counted: number
  #answerBy: number

  constructor(stream: ClientHttp2Stream, session: PeerSession, clock: Clock) {
    this.#stream = stream
    this.#session = session
    this.#clock = clock
    this.#receipt = session.window.latest
    this.#movedAt = clock.monotonic()
    this.#counted = session.received
    this.#answerBy = session.received + WIDE_SESSION_WINDOW
  }

  /** The monotonic time from which the request's timeout counts. */
  get movedAt(): number {
    const { window, downloads } = this.#session
    const advancedAt = this.#advancedAt()
    return window.isBacklogged || downloads > 0 ? Math.min(this.#clock.monotonic(), advancedAt + HALT_MS) : advancedAt
  }

  /**
   * When the request or its response last advanced, in monotonic ms. The response may wait behind others, so they count
   * too, but only for one session window.
   */
  #advancedAt(): number {
    const { window, received, receivedAt } = this.#session
    // The answer to a PING also waits behind responses.
    if (this.#awaitsTurn) return Math.max(this.#movedAt, this.#session.movedAt)
    const confirmedAt = this.#receipt && (this.#receipt.at ?? window.confirmedAt)
    const from = Math.max(this.#movedAt, confirmedAt ?? this.#movedAt)
    const upTo = Math.min(received, this.#answerBy)
    this.#movedAt = Math.max(from, creditedUntil(from, upTo - this.#counted, receivedAt))
    this.#counted = upTo
    return this.#movedAt
  }

  describe(): string {
    return `${this.#sent} bytes of the request had been sent, and ${this.#received} bytes of the response had arrived.`
  }

  received(bytes: number): void {
    const session = this.#session
    this.#received += bytes
    session.received += bytes
    session.receivedAt = this.#clock.monotonic()
    this.#answerBy = session.received + WIDE_SESSION_WINDOW
    if (this.#received < WIDEN_AFTER_BYTES || this.#isDownload || this.#isClosed) return
    this.#isDownload = true
    session.downloads++
    this.#stream.once('close', () => session.downloads--)
    session.widen()
  }

  /** Rejects with the error of a streamed body. */
  send(body: RequestBody): Promise<void> | undefined {
    if (!isWhole(body)) return this.#writeAll(body)
    if (body.length > SMALL_BYTES) return this.#write(typeof body === 'string' ? Buffer.from(body) : body, true)
    this.#sent = Buffer.byteLength(body)
    this.#stream.end(body)
    return undefined
  }

  async #writeAll(body: AsyncIterable<readonly Uint8Array[]>): Promise<void> {
    for await (const chunks of body) {
      if (this.#isClosed) return
      for (const chunk of chunks) await this.#write(chunk, false)
    }
    this.#stream.end()
  }

  async #write(bytes: Uint8Array, isLast: boolean): Promise<void> {
    const { window } = this.#session
    const stream = this.#stream
    for (let at = 0; at < bytes.length; ) {
      this.#awaitsTurn = true
      const end = at + (window.take(bytes.length - at) || (await window.wait(bytes.length - at)))
      this.#awaitsTurn = false
      if (this.#isClosed) return
      const ends = isLast && end === bytes.length
      if (ends && at > 0) window.requestReceipt()
      this.#receipt = window.latest
      this.#movedAt = this.#clock.monotonic()
      this.#sent += end - at
      if (ends) stream.end(bytes.subarray(at))
      else if (!stream.write(bytes.subarray(at, end))) await drained(stream)
      at = end
    }
  }

  get #isClosed(): boolean {
    return this.#stream.closed || this.#stream.destroyed
  }
}

function drained(stream: ClientHttp2Stream): Promise<void> {
  return new Promise((resolve) => {
    const done = (): void => {
      stream.off('drain', done).off('close', done)
      resolve()
    }
    stream.on('drain', done).on('close', done)
  })
}
