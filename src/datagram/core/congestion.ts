/** Congestion control for datagrams: NewReno (RFC 9002 §7) that also backs off on queueing delay (RFC 8298). */

import { BASE_BYTES } from '../../../protocols/datagram/constants.ts'

/** Initial and minimum window in bytes (RFC 9002 §7.2). */
const INITIAL_WINDOW = 10 * BASE_BYTES
const MIN_WINDOW = 2 * BASE_BYTES
/** Traffic that needs a larger window belongs on a stream. */
const MAX_WINDOW = 1_048_576
/** Delay above the minimum RTT that counts as congestion (RFC 8298 §4.1.1.1, QDELAY_TARGET_LO). */
const MAX_QUEUEING_MS = 100

/** Real-time traffic suffers from queues before any loss occurs. Messages that do not fit the window use the stream. */
export class CongestionController {
  /** Bytes. */
  window = INITIAL_WINDOW
  #threshold = Number.POSITIVE_INFINITY
  /** Monotonic start of the recovery period. Packets sent earlier do not change the window. */
  #recoveryStart = Number.NEGATIVE_INFINITY

  /** Handles an acknowledged packet. `inFlight` is in bytes, and `queueing` is the RTT above its minimum in ms. */
  arrived(bytes: number, sentAt: number, inFlight: number, queueing: number, now: number): void {
    if (queueing > MAX_QUEUEING_MS) {
      this.#reduce(sentAt, now)
      return
    }
    // An underused window does not grow (RFC 9002 §7.8).
    if (sentAt <= this.#recoveryStart || 2 * inFlight < this.window) return
    const growth = this.window < this.#threshold ? bytes : (BASE_BYTES * bytes) / this.window
    this.window = Math.min(MAX_WINDOW, this.window + growth)
  }

  lost(sentAt: number, now: number): void {
    this.#reduce(sentAt, now)
  }

  #reduce(sentAt: number, now: number): void {
    if (sentAt <= this.#recoveryStart) return
    this.#recoveryStart = now
    this.window = Math.max(MIN_WINDOW, this.window / 2)
    this.#threshold = this.window
  }
}
