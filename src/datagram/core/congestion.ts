import { BASE_BYTES } from '../../../protocols/datagram/constants.ts'

/** Bytes under way at first: RFC 9002 §7.2. */
const INITIAL = 10 * BASE_BYTES
/** And at least, however much is lost: as there. */
const MIN = 2 * BASE_BYTES
/** A guess: what real-time messages never need. More is bulk, and belongs on a stream. */
const MAX = 1_048_576
/** ms above the least round trip from which a queue is building up: SCReAM's target (RFC 8298 §4.1.1.1, QDELAY_TARGET_LO). */
const QUEUEING = 100

/**
 * How much may be under way: NewReno as RFC 9002 §7 has it, which also gives way once a queue builds up, before anything is
 * lost (RFC 8298): who talks in real time would suffer from the queue as much as others. What finds no room does not wait
 * here: it goes over the stream.
 */
export class CongestionController {
  /** Bytes. */
  window = INITIAL
  #threshold = Number.POSITIVE_INFINITY
  /** Monotonic ms when it gave way last: what was sent before tells nothing new. */
  #gaveWayAt = Number.NEGATIVE_INFINITY

  /** `sentAt`: monotonic ms. `under`: bytes that were under way, `queueing`: ms of the round trip above the least one. */
  arrived(bytes: number, sentAt: number, under: number, queueing: number, now: number): void {
    if (queueing > QUEUEING) {
      this.#giveWay(sentAt, now)
      return
    }
    // What is not used need not grow: nobody knows whether the path would bear it (RFC 9002 §7.8).
    if (sentAt <= this.#gaveWayAt || 2 * under < this.window) return
    const growth = this.window < this.#threshold ? bytes : (BASE_BYTES * bytes) / this.window
    this.window = Math.min(MAX, this.window + growth)
  }

  lost(sentAt: number, now: number): void {
    this.#giveWay(sentAt, now)
  }

  #giveWay(sentAt: number, now: number): void {
    if (sentAt <= this.#gaveWayAt) return
    this.#gaveWayAt = now
    this.window = Math.max(MIN, this.window / 2)
    this.#threshold = this.window
  }
}
