/**
 * Replay window for relayed packets. Sequence numbers detect replays within a known stream. Timestamps cover what this
 * node cannot remember: packets signed before it started or before it evicted a stream. Such packets, and those older
 * than `validity`, are accepted only directly from their publisher.
 *
 * A publisher with a slow clock causes more repairs but no loss. With a fast clock, packets received before a restart
 * could look new after it, so the clock lead is stored before it is relied on.
 */
export class ReplayWindow {
  readonly #validity: number
  readonly #skew: number
  /** The earliest accepted timestamp, in wall-clock ms. */
  #floor: number
  /** The largest known lead of a publisher's clock, in ms. */
  #lead = 0

  /** `began` is the wall-clock start time and `skew` the tolerated clock difference. All values are in ms. */
  constructor(began: number, { validity, skew }: { validity: number; skew: number }) {
    this.#floor = began
    this.#validity = validity + skew
    this.#skew = skew
  }

  /** Applies the lead stored by a previous run. */
  resume(lead: number, now: number): void {
    this.#lead = Math.max(this.#lead, lead)
    this.#floor = Math.max(this.#floor, now + lead)
  }

  /** Records the eviction of a stream whose last packet was signed at `time`. */
  forgot(time: number): void {
    this.#floor = Math.max(this.#floor, time + 1)
  }

  /** The oldest timestamp that is accepted now. */
  earliest(now: number): number {
    return Math.max(this.#floor, now - this.#validity)
  }

  accepts(time: number, now: number): boolean {
    return time >= this.earliest(now) && time <= now + this.#lead
  }

  /**
   * Returns a new lead to store if the packet exceeds the known one. Rounding up to a power of two keeps writes rare.
   */
  leadOf(time: number, now: number): number | undefined {
    const ahead = time - now
    return ahead > this.#lead && ahead <= this.#skew ? 2 ** Math.ceil(Math.log2(ahead)) : undefined
  }

  /** Called once the lead is stored. */
  remembered(lead: number): void {
    this.#lead = Math.max(this.#lead, lead)
  }
}
