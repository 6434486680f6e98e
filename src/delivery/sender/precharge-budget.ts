const INTERVAL_MS = 250
const BURST = 8

/** Token bucket for the first attempts on this node that are recorded before their start. Each costs a disk sync. */
export class PrechargeBudget {
  /** When the full burst is available again, in monotonic ms. */
  #refilledAt = Number.NEGATIVE_INFINITY

  take(now: number): boolean {
    const refilledAt = Math.max(now, this.#refilledAt) + INTERVAL_MS
    if (refilledAt - now > BURST * INTERVAL_MS) return false
    this.#refilledAt = refilledAt
    return true
  }
}
