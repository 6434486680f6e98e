import { ACK_DELAY } from '../../../protocols/datagram/constants.ts'

/** ms before anything was measured. RFC 9002 §6.2.2 has 333, for the Internet; hosts of one region are nearer. */
const INITIAL = 100
/** ms that a timer may be off. RFC 9002 §6.1.2. */
const GRANULARITY = 1
/** Round trips: RFC 9002 §6.1.2. */
const LATE = 9 / 8

/**
 * ms for which a least round trip holds, and at most for twice that: of a way that has become longer for good each answer would
 * else look like a queue. A guess: RFC 6817 §4.2 has minutes.
 */
const PERIOD = 60_000

/** How long an answer takes: RFC 9002 §5. */
export class RttEstimator {
  /** ms, the least of late; Infinity before the first sample. */
  least = Number.POSITIVE_INFINITY
  latest = INITIAL
  smoothed = INITIAL
  variation = INITIAL / 2
  /** Of this period, which began at that monotonic ms. */
  #leastNow = Number.POSITIVE_INFINITY
  #since = 0

  /** `held`: ms of it that the other end says it kept the answer back. */
  sample(ms: number, held: number, now: number): void {
    const first = this.least === Number.POSITIVE_INFINITY
    this.latest = ms
    if (now - this.#since >= PERIOD) {
      this.least = this.#leastNow
      this.#leastNow = Number.POSITIVE_INFINITY
      this.#since = now
    }
    this.#leastNow = Math.min(this.#leastNow, ms)
    this.least = Math.min(this.least, ms)
    if (first) {
      this.smoothed = ms
      this.variation = ms / 2
      return
    }
    const delay = Math.min(held, ACK_DELAY)
    const adjusted = ms >= this.least + delay ? ms - delay : ms
    this.variation += (Math.abs(this.smoothed - adjusted) - this.variation) / 4
    this.smoothed += (adjusted - this.smoothed) / 8
  }

  /** ms after which something is lost, once a later one has come: RFC 9002 §6.1.2, and longer where round trips vary. */
  get patience(): number {
    const { latest, smoothed, variation } = this
    return Math.max(LATE * Math.max(smoothed, latest), smoothed + 4 * variation, GRANULARITY)
  }

  /** ms after which something that was sent should have been acknowledged: RFC 9002 §6.2.1. */
  get timeout(): number {
    return this.smoothed + Math.max(4 * this.variation, GRANULARITY) + ACK_DELAY
  }
}
