/** The time that the leader writes into the log. */

import type { Clock } from '../../../base/ports.ts'

/** The speed of the log's time while it is ahead of the wall clock, which therefore catches up. */
const SLEW_RATE = 0.5
/** Smaller differences between the two clocks are rounding. */
const MIN_JUMP_MS = 10
const MAX_JUMPS = 64

/**
 * Slewing clock. The log's time never decreases, so a wall clock that was ahead leaves it in the future. If it stood still
 * there, nothing would age, and a reader could not tell new publications from old ones.
 */
export class LogClock {
  readonly #clock: Clock
  /** The log's time minus the slewed monotonic time. It never decreases. */
  #offset = Number.NEGATIVE_INFINITY
  /** The last result of `now`, and the monotonic time of it. */
  #last: { readonly time: number; readonly at: number }
  /** The spans of the log's time that no monotonic clock has measured, newest first. `to` is the end of each. */
  readonly #jumps: { readonly to: number; size: number }[] = []
  /** The first result of `now`. The jump to it is the time without a leader. */
  #began: number | undefined

  /** `inherited` is the time of the earlier leaders' last command. */
  constructor(clock: Clock, inherited: number) {
    this.#clock = clock
    this.#last = { time: inherited, at: clock.monotonic() }
  }

  /** `applied` is the time of the last command. */
  now(applied: number): number {
    const at = this.#clock.monotonic()
    const slewed = at * SLEW_RATE
    this.#offset = Math.max(this.#offset, applied - slewed)
    const time = Math.max(applied, Math.floor(Math.max(this.#clock.now(), this.#offset + slewed)))
    const size = Math.ceil(time - this.#last.time - (at - this.#last.at))
    this.#last = { time, at }
    this.#began ??= time
    if (size >= MIN_JUMP_MS && this.#jumps.unshift({ to: time, size }) > MAX_JUMPS)
      this.#jumps[MAX_JUMPS - 1]!.size += this.#jumps.pop()!.size
    return time
  }

  /** Extends a retention period by the steps of this leader's wall clock within it, which age no publication. */
  extend(age: number): number {
    const isWithin = (to: number, total: number): boolean => to > this.#began! && to >= this.#last.time - total
    return this.#jumps.reduce((total, { to, size }) => (isWithin(to, total) ? total + size : total), age)
  }

  /**
   * Corrects a time that was found by subtracting an age from `now`. A step of the wall clock, or another leader's clock,
   * must not count as a part of that age, or a new reader would skip the publications before it.
   */
  discount(time: number): number {
    return this.#jumps.reduce((earlier, { to, size }) => (to >= earlier ? earlier - size : earlier), time)
  }
}
