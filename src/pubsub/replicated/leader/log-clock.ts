/** The time that the leader writes into the log. */

import type { Clock } from '../../../base/ports.ts'

/** The speed of the log's time while it is ahead of the wall clock, which therefore catches up. */
const SLEW_RATE = 0.5

/**
 * Slewing clock. The log's time never decreases, so a wall clock that was ahead leaves it in the future. If it stood still
 * there, nothing would age, and a reader could not tell new publications from old ones.
 */
export class LogClock {
  readonly #clock: Clock
  /** The log's time minus the slewed monotonic time. It never decreases. */
  #offset = Number.NEGATIVE_INFINITY

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** `applied` is the time of the last command. */
  now(applied: number): number {
    const slewed = this.#clock.monotonic() * SLEW_RATE
    this.#offset = Math.max(this.#offset, applied - slewed)
    return Math.max(applied, Math.floor(Math.max(this.#clock.now(), this.#offset + slewed)))
  }
}
