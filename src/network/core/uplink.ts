/** Fits one packet with its headers. */
export const PACKET_BYTES = 1_280
/** Two connections overfill a router's queue only briefly. */
const MIN_CONNECTIONS = 3
/** These take 500 ms at 256 kbit/s, and fit a small router's queue. */
const MIN_BYTES = 16_384
/** The node may have as many bytes in flight as its peers have recently confirmed within this time. */
const INTERVAL_MS = 250
const HALF_LIFE_MS = 5_000

/**
 * The bytes that all of a node's connections have in flight. Their smallest windows together can be many times what a
 * slow link queues, and TCP then loses so many packets that connections stall for half a minute.
 */
export class Uplink {
  #inFlight = 0
  #connections = 0
  /** The bytes confirmed in the current interval, and a decaying maximum of the earlier ones. */
  #confirmed = 0
  #capacity = 0
  #intervalStart = 0

  /** Whether several connections have more in flight than the link is known to carry. */
  get isFull(): boolean {
    return this.#connections >= MIN_CONNECTIONS && this.#inFlight > this.#limit
  }

  /** What each connection may have in flight on a full uplink, whatever its own rate. */
  get evenShare(): number {
    return Math.max(PACKET_BYTES, this.#limit / this.#connections)
  }

  get #limit(): number {
    return Math.max(MIN_BYTES, this.#capacity, this.#confirmed)
  }

  /** Records a change in one connection's bytes in flight. */
  changed(before: number, after: number): void {
    this.#inFlight += after - before
    this.#connections += Math.sign(after) - Math.sign(before)
  }

  confirmed(bytes: number, now: number): void {
    const elapsed = now - this.#intervalStart
    if (elapsed >= INTERVAL_MS) {
      this.#capacity = Math.max(this.#capacity, this.#confirmed) * 2 ** (-elapsed / HALF_LIFE_MS)
      this.#confirmed = 0
      this.#intervalStart = now
    }
    this.#confirmed += bytes
  }
}
