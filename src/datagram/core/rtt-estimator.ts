/** Round-trip time estimation (RFC 9002 §5). */

import { ACK_DELAY } from '../../../protocols/datagram/constants.ts'

/** Lower than the 333 ms of RFC 9002 §6.2.2, since peers are usually in one region. */
const INITIAL_RTT_MS = 100
/** Timer granularity (RFC 9002 §6.1.2). */
const GRANULARITY_MS = 1
/** In round trips (RFC 9002 §6.1.2). */
const TIME_THRESHOLD = 9 / 8

/**
 * The minimum RTT expires after one to two periods, so that a longer route is not mistaken for queueing (RFC 6817
 * §4.2).
 */
const MIN_RTT_PERIOD_MS = 60_000

export class RttEstimator {
  /** Recent minimum in ms. Infinity before the first sample. */
  min = Number.POSITIVE_INFINITY
  latest = INITIAL_RTT_MS
  smoothed = INITIAL_RTT_MS
  variation = INITIAL_RTT_MS / 2
  /** The current period's minimum and monotonic start time. */
  #periodMin = Number.POSITIVE_INFINITY
  #since = 0

  /** `ackDelay` is the time that the peer reports holding the acknowledgement. */
  sample(ms: number, ackDelay: number, now: number): void {
    const first = this.min === Number.POSITIVE_INFINITY
    this.latest = ms
    if (now - this.#since >= MIN_RTT_PERIOD_MS) {
      this.min = this.#periodMin
      this.#periodMin = Number.POSITIVE_INFINITY
      this.#since = now
    }
    this.#periodMin = Math.min(this.#periodMin, ms)
    this.min = Math.min(this.min, ms)
    if (first) {
      this.smoothed = ms
      this.variation = ms / 2
      return
    }
    const delay = Math.min(ackDelay, ACK_DELAY)
    const adjusted = ms >= this.min + delay ? ms - delay : ms
    this.variation += (Math.abs(this.smoothed - adjusted) - this.variation) / 4
    this.smoothed += (adjusted - this.smoothed) / 8
  }

  /** Age in ms at which an overtaken packet counts as lost (RFC 9002 §6.1.2), extended for jitter. */
  get lossDelay(): number {
    const { latest, smoothed, variation } = this
    return Math.max(TIME_THRESHOLD * Math.max(smoothed, latest), smoothed + 4 * variation, GRANULARITY_MS)
  }

  /** The probe timeout in ms (RFC 9002 §6.2.1). */
  get timeout(): number {
    return this.smoothed + Math.max(4 * this.variation, GRANULARITY_MS) + ACK_DELAY
  }
}
