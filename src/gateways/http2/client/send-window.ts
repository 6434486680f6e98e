/** Paces the request bodies of one HTTP/2 connection, and tells when the peer has them. */

import type { Clock } from '../../../base/ports.ts'

/** Two seconds at 256 kbit/s. */
const MIN_WINDOW_BYTES = 2 ** 16
/** The window holds what the peer has confirmed within this time and two round trips. */
const QUEUE_MS = 500
/** A body that fits in a packet bypasses the window. The limit on streams bounds such bodies. */
export const SMALL_BYTES = 1_024
const RECEIPTS_PER_WINDOW = 4
/** Node.js refuses new streams while a session buffers 10 MB, and each blocked stream buffers one slice. */
const MAX_SLICE_BYTES = 2 ** 18

/** A PING that follows some data. Its answer confirms that data. */
export interface Receipt {
  bytes: number
  /** The monotonic time of the answer. */
  at: number | undefined
}

/**
 * A send window that follows the measured rate. Socket buffers take megabytes at once, so without it, a ping or a small
 * request would wait behind a body for minutes, and nothing would show that the body moves. Writers take turns.
 */
export class SendWindow {
  /** When the peer last confirmed data, in monotonic ms. */
  confirmedAt = Number.NEGATIVE_INFINITY
  /** The last receipt that was requested. */
  latest: Receipt | undefined
  readonly #clock: Clock
  readonly #ping: () => Promise<unknown>
  readonly #waiting: (() => void)[] = []
  /** The answered receipts that make up the window, oldest first. */
  readonly #recent: Receipt[] = []
  #recentBytes = 0
  #unconfirmed = 0
  #minRoundTrip = Number.POSITIVE_INFINITY
  /** Collects the bytes since the last PING. */
  #next: Receipt = { bytes: 0, at: undefined }

  /** `ping` must also resolve if the connection closes. */
  constructor(clock: Clock, ping: () => Promise<unknown>) {
    this.#clock = clock
    this.#ping = ping
  }

  get isBacklogged(): boolean {
    return this.#unconfirmed - this.#next.bytes >= MIN_WINDOW_BYTES / 2
  }

  /** Returns how many of `wanted` bytes the caller must write now. After 0, it has to `wait`. */
  take(wanted: number): number {
    return this.#waiting.length > 0 || this.#unconfirmed >= this.#size ? 0 : this.#grant(wanted)
  }

  /** Like `take`, in the caller's next turn. */
  wait(wanted: number): Promise<number> {
    this.requestReceipt()
    return new Promise((resolve) => this.#waiting.push(() => resolve(this.#grant(wanted))))
  }

  /** Makes `latest` cover all bytes taken so far. */
  requestReceipt(): void {
    const receipt = this.#next
    if (receipt.bytes === 0 || receipt === this.latest) return
    this.latest = receipt
    // A PING overtakes the data that Node.js has not yet passed to the socket, which takes one iteration.
    setImmediate(() => {
      this.#next = { bytes: 0, at: undefined }
      setImmediate(() => void this.#confirm(receipt))
    })
  }

  /** Takes the time of every PING, because those of an idle connection show the round trip without a queue. */
  measured(roundTrip: number): void {
    this.#minRoundTrip = Math.min(this.#minRoundTrip, roundTrip)
  }

  #grant(wanted: number): number {
    const share = Math.ceil(this.#size / RECEIPTS_PER_WINDOW)
    const bytes = Math.min(wanted, share, MAX_SLICE_BYTES)
    this.#unconfirmed += bytes
    this.#next.bytes += bytes
    if (this.#next.bytes >= share) this.requestReceipt()
    return bytes
  }

  async #confirm(receipt: Receipt): Promise<void> {
    await this.#ping()
    receipt.at = this.confirmedAt = this.#clock.monotonic()
    this.#unconfirmed -= receipt.bytes
    this.#recentBytes += receipt.bytes
    this.#recent.push(receipt)
    while (this.#waiting.length > 0 && this.#unconfirmed < this.#size) this.#waiting.shift()!()
    if (this.#waiting.length > 0) this.requestReceipt()
  }

  get #size(): number {
    const recent = this.#recent
    const since = this.#clock.monotonic() - QUEUE_MS - 2 * this.#minRoundTrip
    while (recent.length > 0 && recent[0]!.at! < since) this.#recentBytes -= recent.shift()!.bytes
    return Math.max(MIN_WINDOW_BYTES, this.#recentBytes)
  }
}
