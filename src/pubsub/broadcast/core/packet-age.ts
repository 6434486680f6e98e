/** A lead is forgotten after this time, because either clock may have been corrected. */
const LEAD_MEMORY_MS = 600_000

/**
 * Estimates the ages of one publisher's packets from their timestamps. A packet from the future shows that the publisher's
 * clock is ahead, and that lead is added to later ages. A clock that is behind looks like a delay. Times are wall-clock ms.
 */
export class PacketAge {
  #lead = 0
  #leadAt = 0

  of(time: number, now: number): number {
    if (time - now >= this.#lead || now - this.#leadAt > LEAD_MEMORY_MS) {
      this.#lead = Math.max(0, time - now)
      this.#leadAt = now
    }
    return now + this.#lead - time
  }
}
