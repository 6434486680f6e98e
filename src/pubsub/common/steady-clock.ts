import type { Creation } from '../../../protocols/publish-subscribe/messages.ts'
import type { Clock } from '../../base/ports.ts'

/** Smaller changes between the two clocks are rounding. */
const MIN_JUMP_MS = 10

/**
 * The clock for the age of subscriptions, in ms. It never counts less time than has passed. It starts at the wall-clock
 * time and follows the monotonic clock. That one stands still while the machine is suspended, which looks the same as a
 * forward jump of the wall clock, so forward jumps count too. Readings of different processes are not comparable.
 */
export class SteadyClock {
  readonly #clock: Pick<Clock, 'now' | 'monotonic'>
  /** The leads of the wall clock and of this clock over the monotonic one. */
  #wallLead: number
  #lead: number

  constructor(clock: Pick<Clock, 'now' | 'monotonic'>) {
    this.#clock = clock
    this.#lead = this.#wallLead = clock.now() - clock.monotonic()
  }

  now(): number {
    const monotonic = this.#clock.monotonic()
    const jump = this.#clock.now() - monotonic - this.#wallLead
    if (Math.abs(jump) >= MIN_JUMP_MS) {
      this.#wallLead += jump
      this.#lead += Math.max(0, jump)
    }
    return Math.floor(monotonic + this.#lead)
  }

  /** Describes the reading at which a subscription was created, for a fetch that is sent now. */
  creationOf(time: number): Creation {
    return { time, age: Math.max(0, this.now() - time) }
  }

  /** Converts a reading to the wall clock as it is set now. */
  toWall(time: number): number {
    this.now()
    return Math.max(0, Math.floor(time + (this.#wallLead - this.#lead)))
  }

  fromMonotonic(time: number): number {
    this.now()
    return Math.max(0, Math.floor(time + this.#lead))
  }
}
