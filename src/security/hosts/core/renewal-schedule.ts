/** The state machine that decides when a host asks the issuer for its certificate. */

const INTERVAL_MS = 3_600_000
const MIN_PAUSE_MS = 1_000
const MAX_PAUSE_MS = 15_000

/** Times are Unix time in ms, because a monotonic clock stands still while a laptop sleeps. They may also go back. */
export class RenewalSchedule {
  #renewedAt = Number.NEGATIVE_INFINITY
  #triedAt = Number.NEGATIVE_INFINITY
  #pause = 0

  /** The issuer decides whether the certificate changes, so a wrong clock on this host cannot delay a renewal. */
  isDue(now: number, isValid: boolean): boolean {
    return !isValid || Math.abs(now - this.#renewedAt) >= INTERVAL_MS
  }

  /** Returns whether an attempt starts now. `random` is in [0, 1). */
  begin(now: number, isValid: boolean, random: number): boolean {
    if (!this.isDue(now, isValid)) {
      this.#pause = 0
      return false
    }
    if (Math.abs(now - this.#triedAt) < this.#pause) return false
    this.#triedAt = now
    this.#pause = Math.min(MAX_PAUSE_MS, Math.max(MIN_PAUSE_MS, 2 * this.#pause)) * (1 - random / 4)
    return true
  }

  renewed(now: number): void {
    this.#renewedAt = now
  }

  /** A peer has refused the certificate. It may know of a removal, or have a better clock. */
  refused(): void {
    this.#renewedAt = Number.NEGATIVE_INFINITY
  }
}
