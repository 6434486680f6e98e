/** Sizes flow-control windows from the bandwidth-delay product, within a shared memory budget. */

/** The largest window in bytes. It fills 1 Gbit/s at a round trip of 100 ms. */
export const MAX_WINDOW_BYTES = 16 * 2 ** 20
/** The memory that a waiting message takes besides its data. */
export const MESSAGE_OVERHEAD_BYTES = 512
/** The largest window in messages. */
export const MAX_WINDOW_MESSAGES = MAX_WINDOW_BYTES / MESSAGE_OVERHEAD_BYTES
export const DEFAULT_WINDOW_BUDGET_BYTES = 64 * 2 ** 20

/** Below this round-trip time in ms, the minimum windows are enough, and a measurement is mostly scheduling noise. */
const MIN_ROUND_TRIP_MS = 5
/** The window as a multiple of the bandwidth-delay product, while the rate is rising and once it has levelled off. */
const STARTUP_GAIN = 2
const STEADY_GAIN = 1.5
/** A round that exceeds the peak by this factor shows that the rate is still rising. */
const RISING = 1.25
/** The peak rate is remembered for this many round trips. */
const PEAK_ROUNDS = 4
/** A minimum round-trip time that has not been used for this many ms is measured again. */
const ROUND_TRIP_TTL_MS = 10_000

/** The memory by which windows may exceed their minimum sizes. */
export class WindowBudget {
  readonly limit: number
  used = 0

  constructor(limit: number = DEFAULT_WINDOW_BUDGET_BYTES) {
    this.limit = limit
  }
}

export interface WindowRange {
  readonly min: number
  readonly max: number
  /** Bytes of the budget per unit above `min`. */
  readonly cost: number
}

/**
 * Receive window auto-tuning, as in Linux's dynamic right-sizing (Fisk and Feng, 2001). The window follows the amount
 * that its consumer takes in one round trip. As in BBR, the gain falls once that amount stops rising, so the queue at
 * the bottleneck stays below half a round trip. The unit is the caller's: bytes or messages.
 *
 * Invariants:
 * - `size` stays within the range, and its part above the minimum is charged to the budget.
 * - Only `grow` raises `size`, and at most to twice the amount consumed in a recent round trip.
 * - Granted credit is never revoked. The window shrinks by withholding the credit of what was consumed.
 * - A window grows only until it holds as much of the budget as is still free (the dynamic threshold of Choudhury and
 *   Hahne), so a few windows that fall idle cannot use it up.
 */
export class AdaptiveWindow {
  size: number
  /** How much to consume between calls of `consume`. It is smaller on a long path, to keep the window in use. */
  step: number
  readonly #range: WindowRange
  readonly #budget: WindowBudget
  #target = 0
  #gain = STARTUP_GAIN
  /** The start of the current round, the amount consumed since, and the time of the latest call. */
  #roundAt = Number.NEGATIVE_INFINITY
  #inRound = 0
  #consumedAt = Number.NEGATIVE_INFINITY
  /** The highest amount of a recent round. */
  #peak = 0
  #peakAt = Number.NEGATIVE_INFINITY

  constructor(range: WindowRange, budget: WindowBudget) {
    this.#range = range
    this.#budget = budget
    this.size = range.min
    this.step = range.min / 2
  }

  /** Whether the measured rate calls for a larger window. */
  get undersized(): boolean {
    return this.#target > this.size
  }

  /** Whether the window holds some of the budget. */
  get grown(): boolean {
    return this.size > this.#range.min
  }

  /** Records a consumed amount and returns the credit to grant for it. `now` and `roundTrip` are in ms. */
  consume(amount: number, now: number, roundTrip: number | undefined): number {
    const { min, max } = this.#range
    const isLong = isLongPath(roundTrip)
    this.#target = isLong ? Math.min(max, Math.ceil(this.#measure(amount, now, roundTrip))) : 0
    const withheld = Math.max(0, Math.min(amount, this.size - Math.max(min, this.#target)))
    this.#resize(-withheld)
    this.step = isLong ? Math.max(min / 4, this.size / 8) : min / 2
    return amount - withheld
  }

  /** Call when the consumer has run out of data. Returns the additional credit to grant. */
  grow(): number {
    const { limit, used } = this.#budget
    const { min, cost } = this.#range
    const affordable = Math.floor(((limit - used) / cost - (this.size - min)) / 2)
    const growth = Math.max(0, Math.min(this.#target - this.size, affordable))
    this.#resize(growth)
    return growth
  }

  /** Returns the budget, except for the `held` amount that is still buffered. Call when no credit is outstanding. */
  release(held = 0): void {
    this.#target = 0
    this.#resize(Math.min(0, Math.max(this.#range.min, held) - this.size))
  }

  #resize(change: number): void {
    this.size += change
    this.#budget.used += change * this.#range.cost
  }

  /** Returns the size that the rate calls for. */
  #measure(amount: number, now: number, roundTrip: number): number {
    const elapsed = now - this.#roundAt
    this.#inRound += amount
    if (elapsed >= roundTrip) {
      const consumed = (this.#inRound * roundTrip) / elapsed
      const expired = now - this.#peakAt > PEAK_ROUNDS * roundTrip
      this.#gain = consumed >= RISING * this.#peak || this.size === this.#range.min ? STARTUP_GAIN : STEADY_GAIN
      if (expired || consumed >= this.#peak) {
        this.#peak = consumed
        this.#peakAt = now
      }
      this.#roundAt = now
      // After a silence, the amount is the start of a burst.
      this.#inRound = now - this.#consumedAt >= roundTrip ? amount : 0
    }
    this.#consumedAt = now
    return this.#gain * Math.max(this.#peak, this.#inRound)
  }
}

/** Whether windows adapt at this round-trip time. */
export function isLongPath(roundTrip: number | undefined): roundTrip is number {
  return roundTrip !== undefined && roundTrip >= MIN_ROUND_TRIP_MS
}

/**
 * The minimum round-trip time during a transfer. Later samples include the queue that the window itself builds, and
 * following them would grow the window without end.
 */
export class MinRoundTrip {
  #min = Number.POSITIVE_INFINITY
  #usedAt = Number.NEGATIVE_INFINITY

  /** Takes the latest estimate, and returns the minimum. */
  update(estimate: number | undefined, now: number): number | undefined {
    if (now - this.#usedAt > ROUND_TRIP_TTL_MS) this.#min = Number.POSITIVE_INFINITY
    this.#usedAt = now
    if (estimate !== undefined && estimate < this.#min) this.#min = estimate
    return this.#min === Number.POSITIVE_INFINITY ? undefined : this.#min
  }
}
