import { ACK_DELAY, ACK_REACH } from '../../../protocols/datagram/constants.ts'
import type { Acknowledgement } from '../../../protocols/datagram/messages.ts'
import { PacketWindow } from './packet-window.ts'

/** Which datagrams have come, and when their sender is to be told. */
export class AckTracker {
  /** Monotonic ms when an acknowledgement is due; Infinity while there is nothing to tell. */
  due = Number.POSITIVE_INFINITY
  readonly #seen = new PacketWindow()
  #untold = 0
  /** When the highest number came. */
  #highestAt = 0

  /** True for a number that came before, or so long ago that nobody knows. */
  has(number: number): boolean {
    return this.#seen.has(number)
  }

  /** `asks`: it wants to be acknowledged. Returns whether it is the highest so far. */
  came(number: number, asks: boolean, now: number): boolean {
    const highest = number > this.#seen.highest
    if (highest) this.#highestAt = now
    this.#seen.add(number)
    if (!asks) return highest
    this.#untold++
    // One that was overtaken may be held to be lost already, and of more than half of what one answer tells one must not be lost.
    if (!highest || 2 * this.#untold > ACK_REACH) this.due = now
    else if (this.#untold === 1) this.due = now + ACK_DELAY
    return highest
  }

  /** What has come, where somebody waits to hear it: from now on nobody does. */
  tell(now: number): Acknowledgement | undefined {
    if (this.#untold === 0) return undefined
    this.#untold = 0
    this.due = Number.POSITIVE_INFINITY
    const largest = this.#seen.highest
    const [recent, earlier] = [this.#seen.before(largest), this.#seen.before(largest - 32)]
    return { largest, delay: now - this.#highestAt, recent, earlier }
  }
}
