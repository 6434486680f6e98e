import { ACK_DELAY, ACK_REACH } from '../../../protocols/datagram/constants.ts'
import type { Acknowledgement } from '../../../protocols/datagram/messages.ts'
import { PacketWindow } from './packet-window.ts'

/** Tracks received packet numbers and schedules acknowledgements. */
export class AckTracker {
  /** Monotonic time at which an acknowledgement is due, or Infinity. */
  due = Number.POSITIVE_INFINITY
  readonly #seen = new PacketWindow()
  #unacknowledged = 0
  /** Arrival time of the highest number. */
  #highestAt = 0

  /** True for a duplicate, or a number older than the window. */
  has(number: number): boolean {
    return this.#seen.has(number)
  }

  /** Records a packet, and returns whether its number is the highest so far. */
  received(number: number, ackEliciting: boolean, now: number): boolean {
    const highest = number > this.#seen.highest
    if (highest) this.#highestAt = now
    this.#seen.add(number)
    if (!ackEliciting) return highest
    this.#unacknowledged++
    // Acknowledge at once if a reordered packet risks being declared lost, or if half the ack range is used. The second
    // rule lets the next ack cover for a lost one.
    if (!highest || 2 * this.#unacknowledged > ACK_REACH) this.due = now
    else if (this.#unacknowledged === 1) this.due = now + ACK_DELAY
    return highest
  }

  /** Returns the pending acknowledgement, if any, and clears it. */
  takeAck(now: number): Acknowledgement | undefined {
    if (this.#unacknowledged === 0) return undefined
    this.#unacknowledged = 0
    this.due = Number.POSITIVE_INFINITY
    const largest = this.#seen.highest
    const [recent, earlier] = [this.#seen.before(largest), this.#seen.before(largest - 32)]
    return { largest, delay: now - this.#highestAt, recent, earlier }
  }
}
