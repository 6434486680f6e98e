/** A ping's id is opaque to Yamux. Ours hold this tag in their top byte, and the sender's clock in ms below it. */
const TAG = 0x70
const CLOCK_RANGE = 2 ** 24
/** The two clocks may drift apart at this rate. */
const MAX_DRIFT = 0.000_2
/** A peer with a backlog sends several pings in this time. */
const VALID_MS = 2_000
/** The mean covers two windows. The two directions' queues alternate, so following their peaks would grow both without end. */
const SAMPLES = 16

export function pingIdAt(now: number): number {
  return TAG * CLOCK_RANGE + (Math.floor(now) % CLOCK_RANGE)
}

/**
 * Estimates the queueing delay from the peer to this node, as LEDBAT does (RFC 6817): the one-way delay of the peer's
 * pings above its minimum. Without it, a send window would take the peer's queue for its own, and an upload would slow
 * a download. It is 0 for a peer whose pings have other ids.
 */
export class ReturnDelay {
  #offset: number | undefined
  #delay = 0
  #mean = 0
  #sampledAt = 0

  pinged(id: number, now: number): void {
    if (Math.floor(id / CLOCK_RANGE) !== TAG) return
    const offset = now - id
    const change = offset - (this.#offset ?? offset)
    const unwrapped = change - CLOCK_RANGE * Math.round(change / CLOCK_RANGE)
    this.#delay = Math.max(0, this.#delay + unwrapped - MAX_DRIFT * (now - this.#sampledAt))
    this.#mean += (this.#delay - this.#mean) / SAMPLES
    this.#offset = offset
    this.#sampledAt = now
  }

  at(now: number): number {
    return now - this.#sampledAt < VALID_MS ? this.#mean : 0
  }
}
