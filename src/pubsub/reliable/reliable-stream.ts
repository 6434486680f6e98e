/** Drives the at-least-once stream to one peer: sending, probes and retransmission. */

import { encodeNumbered, readBatch } from '../../../protocols/publish-subscribe/codec.ts'
import { FRAME, MAX_WINDOW_GROWTH } from '../../../protocols/publish-subscribe/constants.ts'
import type { StreamAck } from '../../../protocols/publish-subscribe/messages.ts'
import { AdaptiveWindow, MinRoundTrip } from '../../base/core/flow/adaptive-window.ts'
import { backoff } from '../../base/core/retry.ts'
import type { Timer } from '../../base/ports.ts'
import type { PublicationLog } from '../log/publication-log.ts'
import type { WayContext } from '../way.ts'
import { type Numbered, RetainedStream, type Span } from './core/retained-stream.ts'
import { lastSequences } from './last-sequences.ts'

export interface ReliableStreamComponents extends WayContext {
  /** This node's incarnation. */
  epoch: number
  /** This node's publication log. */
  log: Pick<PublicationLog, 'logId' | 'began' | 'newest' | 'durable'>
}

/** Probes back off from `limits.tail`, up to 4 s by default. */
const MAX_BACKOFF_EXPONENT = 4
/** How often a grown window returns the budget that it does not use. The next acknowledgement restores what it needs. */
const TRIM_MS = 1_000

/** A probe that asks for an acknowledgement. It follows the batches up to `through` on their link. */
interface Check {
  readonly token: number
  readonly through: number
  isAnswered: boolean
}

/**
 * Delivers batches for as long as the peer is alive. A link loses nothing, so silence causes only probes. A batch is sent
 * again when its link has closed, or when the receiver has answered a later probe and still lacks it.
 */
export class ReliableStream {
  readonly #peer: string
  /** Identifies the stream within this incarnation. */
  readonly #serial: number
  readonly #components: ReliableStreamComponents
  /** The last log sequence number that the stream covers. */
  readonly #end: () => number
  readonly #stream: RetainedStream
  readonly #window: AdaptiveWindow
  readonly #roundTrip = new MinRoundTrip()
  #trim: Timer | undefined
  #retry: Timer | undefined
  /** Retries since the receiver last made progress. */
  #tries = 0
  /** A probe with the stream's position is unanswered. */
  #probePending = false
  #check: Check | undefined
  /** Batches were lost with a link. The receiver would drop later ones, so these wait for the retry. */
  #isSevered = false
  /** The peer's highest announcement number. */
  #interest = 0
  /** The announcement number that a frame must state even if nothing is published, and the highest one stated. */
  #interestToState = 0
  #statedInterest = 0
  /** Expires the stream of an unreachable peer. */
  #expiry: Timer | undefined

  constructor(peer: string, serial: number, components: ReliableStreamComponents, end: () => number) {
    this.#peer = peer
    this.#serial = serial
    this.#components = components
    this.#end = end
    const { windowBytes: window, history } = components.limits
    this.#stream = new RetainedStream({ window, history })
    this.#stream.away = components.view.isAbsent(peer)
    this.#window = new AdaptiveWindow(
      { min: window, max: MAX_WINDOW_GROWTH * window, cost: 1 },
      components.links.budget
    )
  }

  get unconfirmed(): number {
    return this.#stream.unconfirmed
  }

  /** Unlike `unconfirmed`, it includes what is retained for an unreachable receiver. */
  get unconfirmedPublications(): number {
    let count = 0
    for (const { batch } of this.#stream.unconfirmedBatches()) readBatch(batch, () => void count++)
    return count
  }

  isFullWith(bytes: number): boolean {
    return this.#stream.isFullWith(bytes)
  }

  get isNearlyDropping(): boolean {
    return this.#stream.isNearlyDropping
  }

  get congested(): boolean {
    return this.#stream.congested
  }

  /** Whether any batch is unconsumed. */
  get pending(): boolean {
    return this.#stream.pending
  }

  /** The lowest causal sequence number not yet received, or Infinity. */
  get unreceived(): number {
    return this.#stream.unreceived
  }

  isSending(token: number): boolean {
    return this.#stream.isSending(token)
  }

  /** See `RetainedStream.push`. */
  push(body: Uint8Array, token: number, causalNumber: number, span: Span, forced: boolean): void {
    this.#stream.push(body, token, causalNumber, span, this.#interest)
    if (forced) this.#stream.overdraw()
    this.send()
  }

  /** Sends as many batches as the link accepts now. */
  send(): void {
    const { outbound, stats } = this.#components
    const stream = this.#stream
    for (let numbered = stream.peek(); numbered !== undefined; numbered = stream.peek()) {
      // Encoding copies the batch, so the link is asked first.
      if (this.#isSevered || !outbound.ready([this.#peer])) break
      if (!outbound.offer(this.#peer, FRAME.numbered, this.#frame(numbered))) break
      stats.batches.direct++
      stats.bytes.direct += numbered.batch.length
      stream.sent()
    }
    this.#scheduleRetry()
  }

  #frame(numbered: Numbered): Uint8Array {
    const { epoch, log } = this.#components
    const { logId, began } = log
    this.#statedInterest = Math.max(this.#statedInterest, numbered.interest)
    return encodeNumbered({ epoch, stream: this.#serial, log: logId, began, ...numbered })
  }

  #scheduleRetry(): void {
    const { pending, away } = this.#stream
    if (this.#retry !== undefined || !(pending || this.#probePending) || away) return
    const { clock, limits } = this.#components
    this.#retry = clock.after(backoff(limits.tail, Math.min(this.#tries, MAX_BACKOFF_EXPONENT)), () => {
      this.#retry = undefined
      this.#tries++
      this.#probe()
    })
  }

  #probe(): void {
    this.#isSevered = false
    const through = this.#stream.lastInFlight
    if (through > 0) this.#check ??= this.#beginCheck(through)
    const probe = { ...this.#stream.probe(this.#end(), this.#interest), token: this.#check?.token ?? 0 }
    this.#components.outbound.offer(this.#peer, FRAME.numbered, this.#frame(probe))
    this.send()
  }

  #beginCheck(through: number): Check {
    const token = this.#components.acknowledgements.ask([this.#peer], () => {
      check.isAnswered = true
    })
    const check: Check = { token, through, isAnswered: false }
    return check
  }

  #endCheck(): void {
    if (this.#check !== undefined) this.#components.acknowledgements.forget(this.#check.token)
    this.#check = undefined
  }

  /** Resets the backoff after progress or a link change. */
  #resetBackoff(): void {
    this.#tries = 0
    this.#retry?.cancel()
    this.#retry = undefined
  }

  /** Returns false if the acknowledgement is for another stream. */
  acknowledged({ epoch, stream, received, taken }: StreamAck): boolean {
    if (epoch !== this.#components.epoch || stream !== this.#serial) return false
    const wasProbing = this.#probePending
    this.#probePending = this.#statedInterest < this.#interestToState
    const { bytes } = this.#stream
    if (this.#stream.acknowledge(received, taken) || wasProbing) this.#resetBackoff()
    const check = this.#check
    if (check !== undefined && (check.isAnswered || received >= check.through)) {
      if (received < check.through) this.#stream.rewind()
      this.#endCheck()
    }
    this.#resize(bytes - this.#stream.bytes, taken === received)
    this.send()
    return true
  }

  /** The window grows only while the receiver's subscriptions keep up. */
  #resize(consumed: number, keepsUp: boolean): void {
    const { clock, links } = this.#components
    const now = clock.monotonic()
    this.#window.consume(consumed, now, this.#roundTrip.update(links.roundTripTo(this.#peer), now))
    if (keepsUp && this.#window.undersized) this.#window.grow()
    this.#resized()
  }

  #resized(): void {
    this.#stream.window = this.#window.size
    if (!this.#window.grown) return
    this.#trim ??= this.#components.clock.after(TRIM_MS, () => {
      this.#trim = undefined
      this.#window.release(this.#stream.bytes)
      this.#resized()
    })
  }

  /** Handles a closed link, whose frames may have been lost. */
  unlinked(): void {
    this.#isSevered ||= this.#stream.lastInFlight > 0
    this.#stream.rewind()
    this.#endCheck()
    this.#resetBackoff()
    this.#scheduleRetry()
  }

  /** The peer was declared dead but may only be partitioned, so its batches are retained for a limited time. */
  away(forget: () => void): void {
    this.#stream.away = true
    this.#expiry ??= this.#components.clock.after(this.#components.limits.retention, forget)
  }

  /** See `RetainedStream.clear`. */
  clear(): void {
    this.#stream.clear()
    this.#probePending = true
    this.#scheduleRetry()
  }

  /** Handles a peer that returned without restarting. */
  back(): void {
    this.#expiry?.cancel()
    this.#expiry = undefined
    this.review()
  }

  /** Pauses the stream while the peer is absent, and otherwise continues it. */
  review(): void {
    this.#stream.away = this.#expiry !== undefined || this.#components.view.isAbsent(this.#peer)
    if (this.#stream.away) return
    this.#endCheck()
    this.#probePending = true
    this.#tries = 0
    this.#probe()
  }

  /** The log number of each topic's last publication that the peer has not confirmed. */
  unconfirmedTopics(): Map<string, number> {
    return lastSequences(this.#stream.unconfirmedBatches())
  }

  /**
   * On the peer's first announcement, sends the stream's position so that it can detect later gaps. It does the same
   * for an announcement that may be `late`, so that the peer fetches what it has missed.
   */
  wanted(interest: number, first: boolean, late: boolean): void {
    const isNew = interest > this.#interest
    this.#interest = Math.max(this.#interest, interest)
    if (!first && !(late && isNew)) return
    if (late) this.#interestToState = this.#interest
    this.#probePending = true
    this.#probe()
  }

  stop(): void {
    this.#endCheck()
    this.#window.release()
    this.#trim?.cancel()
    this.#retry?.cancel()
    this.#expiry?.cancel()
  }
}
