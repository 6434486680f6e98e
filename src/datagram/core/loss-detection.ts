/** Tracks packets in flight and detects losses and probe timeouts (RFC 9002 §6). */

import type { Acknowledgement } from '../../../protocols/datagram/messages.ts'
import { backoff } from '../../base/core/retry.ts'
import { RttEstimator } from './rtt-estimator.ts'

/** Maximum span of packet numbers in flight. The ring is preallocated per peer. */
const MAX_IN_FLIGHT = 256

/** A packet awaiting acknowledgement. These objects are reused. */
export interface SentPacket<T> {
  number: number
  /** Monotonic ms. */
  at: number
  bytes: number
  /** Undefined if the slot is free. */
  what: T | undefined
}

/** Receives at most one outcome per packet. */
export interface PacketOutcome<T> {
  arrived(sent: Readonly<SentPacket<T>>, what: T): void
  lost(sent: Readonly<SentPacket<T>>, what: T): void
}

/** Uses only a time threshold, like RACK (RFC 8985), because jitter reorders packets that are sent together. */
export class LossDetection<T> {
  readonly roundTrip = new RttEstimator()
  /** Bytes in flight. */
  bytes = 0
  /** Timeouts since the last acknowledgement. */
  timeouts = 0
  readonly #outcome: PacketOutcome<T>
  readonly #ring: SentPacket<T>[] = Array.from({ length: MAX_IN_FLIGHT }, () => ({
    number: -1,
    at: 0,
    bytes: 0,
    what: undefined
  }))
  /** All packets in flight have numbers in [#oldest, #next). */
  #oldest = 0
  #next = 0
  #count = 0
  /** Monotonic times: the base of the probe timeout, and the last acknowledgement or the start of the flight. */
  #lastAt = 0
  #ackedAt = 0
  /** The largest acknowledged number. */
  #largest = -1
  /** When the oldest unacknowledged packet below `#largest` counts as lost. */
  #lossAt = Number.POSITIVE_INFINITY

  constructor(outcome: PacketOutcome<T>) {
    this.#outcome = outcome
  }

  /** Packets in flight. */
  get count(): number {
    return this.#count
  }

  /** Whether the ring can track this packet number. */
  takes(number: number): boolean {
    return this.#count === 0 || number - this.#oldest < MAX_IN_FLIGHT
  }

  /** Numbers must increase. Untracked packets leave gaps. */
  sent(number: number, bytes: number, what: T, now: number): void {
    if (this.#count++ === 0) {
      this.#oldest = number
      this.#ackedAt = now
    }
    this.#next = number + 1
    // Unlike in RFC 9002, sends stop postponing the timeout. Otherwise a constant sender would never detect silence.
    if (now - this.#ackedAt < this.roundTrip.timeout) this.#lastAt = now
    this.bytes += bytes
    const sent = this.#at(number)
    sent.number = number
    sent.at = now
    sent.bytes = bytes
    sent.what = what
  }

  /** Monotonic time at which to call `tick`, or Infinity if nothing is in flight. */
  get due(): number {
    if (this.#count === 0) return Number.POSITIVE_INFINITY
    // The loss timer takes precedence over the probe timeout (RFC 9002 §6.2.1).
    if (this.#lossAt < Number.POSITIVE_INFINITY) return this.#lossAt
    return this.#lastAt + backoff(this.roundTrip.timeout, this.timeouts)
  }

  /** Returns whether any packet was newly acknowledged. */
  acknowledged({ largest, delay, recent, earlier }: Acknowledgement, now: number): boolean {
    if (this.#count === 0) return false
    const newest = this.#inFlight(largest)
    if (newest !== undefined) this.roundTrip.sample(now - newest.at, delay, now)
    const before = this.#count
    if (newest !== undefined) this.#arrived(newest)
    this.#ackBitmap(largest, recent)
    this.#ackBitmap(largest - 32, earlier)
    if (this.#count === before) return false
    this.timeouts = 0
    this.#ackedAt = now
    // Clamped, so that acknowledging unsent numbers cannot make future packets look lost.
    this.#largest = Math.max(this.#largest, Math.min(largest, this.#next - 1))
    this.#detect(now)
    return true
  }

  /** Returns true on a probe timeout. The caller must then send a packet. */
  tick(now: number): boolean {
    if (now < this.due) return false
    if (now >= this.#lossAt) {
      this.#detect(now)
      return false
    }
    this.timeouts++
    // Restart the timer here, since there may be nothing to retransmit.
    this.#lastAt = now
    return true
  }

  /** Stops tracking all packets in flight and returns them without reporting an outcome. */
  forget(): T[] {
    const forgotten: T[] = []
    for (let number = this.#oldest; number < this.#next; number++) {
      const sent = this.#inFlight(number)
      if (sent === undefined) continue
      forgotten.push(sent.what!)
      this.#take(sent)
    }
    this.#lossAt = Number.POSITIVE_INFINITY
    this.timeouts = 0
    return forgotten
  }

  #ackBitmap(largest: number, seen: number): void {
    for (let number = largest - 1, bits = seen | 0; bits !== 0; number--, bits <<= 1) {
      const sent = bits < 0 ? this.#inFlight(number) : undefined
      if (sent !== undefined) this.#arrived(sent)
    }
  }

  #arrived(sent: SentPacket<T>): void {
    const { what } = sent
    this.#take(sent)
    this.#outcome.arrived(sent, what!)
  }

  /** Declares overdue packets below the largest acknowledged number lost. */
  #detect(now: number): void {
    const { lossDelay } = this.roundTrip
    this.#lossAt = Number.POSITIVE_INFINITY
    for (let number = this.#oldest; number < this.#largest; number++) {
      const sent = this.#inFlight(number)
      if (sent === undefined) {
        if (number === this.#oldest) this.#oldest++
        continue
      }
      if (sent.at + lossDelay > now) {
        this.#lossAt = sent.at + lossDelay
        return
      }
      const { what } = sent
      this.#take(sent)
      this.#outcome.lost(sent, what!)
    }
  }

  #take(sent: SentPacket<T>): void {
    sent.what = undefined
    this.#count--
    this.bytes -= sent.bytes
  }

  #at(number: number): SentPacket<T> {
    return this.#ring[number % MAX_IN_FLIGHT]!
  }

  #inFlight(number: number): SentPacket<T> | undefined {
    if (number < this.#oldest) return undefined
    const sent = this.#at(number)
    return sent.number === number && sent.what !== undefined ? sent : undefined
  }
}
