/** Writes the body of one request, and follows its progress in both directions. */

import type { ClientHttp2Stream } from 'node:http2'
import { creditedUntil } from '../../../base/core/flow/least-rate.ts'
import type { Clock } from '../../../base/ports.ts'
import { WIDE_SESSION_WINDOW, WIDEN_AFTER_BYTES } from '../listener/owned-stream.ts'
import type { PeerSession } from './peer-session.ts'
import type { Receipt } from './send-window.ts'

export type RequestBody = Uint8Array | string | AsyncIterable<readonly Uint8Array[]>

export class RequestTransfer {
  readonly #stream: ClientHttp2Stream
  readonly #session: PeerSession
  readonly #clock: Clock
  #sent = 0
  #received = 0
  #awaitsTurn = false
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

  /**
   * When the request or its response last advanced, in monotonic ms. The response may wait behind others, so they count
   * too, but only for one session window.
   */
  get movedAt(): number {
    const { window, received, receivedAt } = this.#session
    // The answer to a PING also waits behind responses.
    if (this.#awaitsTurn) return this.#session.movedAt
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
    if (this.#received >= WIDEN_AFTER_BYTES) session.widen()
  }

  /** Rejects with the error of a streamed body. */
  async send(body: RequestBody): Promise<void> {
    if (typeof body === 'string') return this.#write(Buffer.from(body), true)
    if (body instanceof Uint8Array) return this.#write(body, true)
    for await (const chunks of body) {
      if (this.#isClosed) return
      for (const chunk of chunks) await this.#write(chunk, false)
    }
    this.#stream.end()
  }

  async #write(bytes: Uint8Array, isLast: boolean): Promise<void> {
    const { window } = this.#session
    const stream = this.#stream
    if (isLast && bytes.length === 0) stream.end()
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
