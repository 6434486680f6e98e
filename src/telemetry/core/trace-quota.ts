/** A trace of any destination is admitted until the interval has this many. */
const SHARED = 5
/** The same limit for a destination's first trace of the interval. */
const FIRST_OF_ACTIVE = 10
/** The same, if the destination had no message in the previous interval either. */
const FIRST_OF_RARE = 15
/** Bounds the lookups and the memory of one interval. Each later message costs one comparison. */
const MAX_CHECKS = 10_000

/** Per-interval quota of new traces. It reserves a share for rare destinations, so that busy ones cannot starve them. */
export class TraceQuota {
  #checksLeft = 0
  #taken = 0
  #seen = new Set<string>()
  #seenBefore = new Set<string>()

  /** Starts an interval. */
  refill(): void {
    this.#checksLeft = MAX_CHECKS
    this.#taken = 0
    this.#seenBefore = this.#seen
    this.#seen = new Set()
  }

  admits(destination: string): boolean {
    return this.#checksLeft > 0 && this.#take(destination)
  }

  #take(destination: string): boolean {
    this.#checksLeft--
    let limit = SHARED
    if (!this.#seen.has(destination)) {
      this.#seen.add(destination)
      limit = this.#seenBefore.has(destination) ? FIRST_OF_ACTIVE : FIRST_OF_RARE
    }
    if (this.#taken >= limit) return false
    this.#taken++
    return true
  }
}
