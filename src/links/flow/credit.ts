/** Credit-based flow control for links, with cumulative limits like QUIC's MAX_DATA (RFC 9000 §4.1). */

import { BATCH_BYTES, BATCH_EXPANSION, BATCH_FRAMES, INITIAL_CREDIT } from '../../../protocols/framing/constants.ts'
import type { Credit } from '../../../protocols/framing/messages.ts'
import { CreditWindow, type WindowPath } from './credit-window.ts'

/** A batch is sent only while both counts are below their limits, so at most one batch or frame overshoots. */
export class SendCredit {
  #frames = 0
  #bytes = 0
  #expansion = 0
  #limitFrames: number = INITIAL_CREDIT.frames
  #limitBytes: number = INITIAL_CREDIT.bytes

  /** Bytes sent since the stream began, without their expansion. */
  get spent(): number {
    return this.#bytes - this.#expansion
  }

  get open(): boolean {
    return this.#frames < this.#limitFrames && this.#bytes < this.#limitBytes
  }

  /** Whether credit remains after the queued `frames` and `bytes`. */
  remainsAfter(frames: number, bytes: number): boolean {
    return this.#frames + frames < this.#limitFrames && this.#bytes + bytes < this.#limitBytes
  }

  /** Whether more credit remains than the receiver's announced `window`, which must therefore have grown. */
  exceeds(window: Credit): boolean {
    return (
      this.#limitFrames - this.#frames > Math.max(window.frames, INITIAL_CREDIT.frames) ||
      this.#limitBytes - this.#bytes > Math.max(window.bytes, INITIAL_CREDIT.bytes)
    )
  }

  /** `bytes` include `expansion`. */
  spend(frames: number, bytes: number, expansion = 0): void {
    this.#expansion += expansion
    this.#frames += frames
    this.#bytes += bytes
  }

  /** Limits never decrease. */
  raise({ frames, bytes }: Credit): void {
    if (frames > this.#limitFrames) this.#limitFrames = frames
    if (bytes > this.#limitBytes) this.#limitBytes = bytes
  }
}

/** Tracks received and consumed frames, and decides when to grant more credit. */
export class ReceiveCredit {
  /** The most frames by which the window has exceeded its minimum. */
  peakGrowth = 0
  readonly #min: Credit
  readonly #window: CreditWindow
  readonly #slackBytes: number
  #expansion = 0
  #receivedFrames = 0
  #receivedBytes = 0
  #consumedFrames = 0
  #consumedBytes = 0
  #grantedFrames: number
  #grantedBytes: number

  /** `maxFrame`: a single frame may be larger than the window. With a `path`, the window may grow beyond `window`. */
  constructor(window: Credit, maxFrame: number, path?: WindowPath) {
    this.#grantedFrames = Math.max(window.frames, INITIAL_CREDIT.frames)
    this.#grantedBytes = Math.max(window.bytes, INITIAL_CREDIT.bytes)
    this.#min = { frames: this.#grantedFrames, bytes: this.#grantedBytes }
    this.#window = new CreditWindow(this.#min, path)
    this.#slackBytes = Math.max(maxFrame, BATCH_BYTES) + BATCH_BYTES
  }

  /** Bytes received since the stream began, without their expansion. */
  get received(): number {
    return this.#receivedBytes - this.#expansion
  }

  /** Frames received and not yet consumed. */
  get outstanding(): number {
    return this.#receivedFrames - this.#consumedFrames
  }

  /** Counted bytes received and not yet consumed. */
  get outstandingBytes(): number {
    return this.#receivedBytes - this.#consumedBytes
  }

  /** Whether the window holds some of the node's budget. */
  get grown(): boolean {
    return this.#window.grown
  }

  /** Whether more than half the minimum window is unconsumed. Below that, the sender does not run out of credit. */
  get low(): boolean {
    return this.outstandingBytes > this.#min.bytes / 2 || this.outstanding > this.#min.frames / 2
  }

  /** False when the peer has sent beyond its credit and the one batch that may overshoot it. */
  receive(bytes: number): boolean {
    this.#receivedFrames++
    this.#receivedBytes += bytes
    return this.#receivedFrames <= this.#grantedFrames + BATCH_FRAMES && this.#isWithinBytes
  }

  /** Like `receive`, for the bytes that the last frame gains when it is expanded. */
  expand(bytes: number): boolean {
    this.#expansion += bytes
    this.#receivedBytes += bytes
    return this.#isWithinBytes
  }

  get #isWithinBytes(): boolean {
    return this.#receivedBytes <= this.#grantedBytes + this.#slackBytes + Math.min(this.#expansion, BATCH_EXPANSION)
  }

  /** Returns the new limits if a grant is due. The window grows only when the consumer has caught up. */
  consume(bytes: number): Credit | undefined {
    // An uncounted frame returns no credit.
    if (this.#consumedFrames >= this.#receivedFrames) return undefined
    this.#consumedFrames++
    this.#consumedBytes += bytes
    const window = this.#window
    const granted = this.#add(window.consume(bytes))
    const grew = window.undersized && this.outstanding === 0 && this.#add(window.grow())
    if (grew) this.peakGrowth = Math.max(this.peakGrowth, window.frames - this.#min.frames)
    return granted || grew ? { frames: this.#grantedFrames, bytes: this.#grantedBytes } : undefined
  }

  /** Returns the window's share of the budget, because the link has closed. */
  release(): void {
    this.#window.release()
  }

  #add(credit: Credit | undefined): boolean {
    if (credit === undefined) return false
    this.#grantedFrames += credit.frames
    this.#grantedBytes += credit.bytes
    return true
  }
}
