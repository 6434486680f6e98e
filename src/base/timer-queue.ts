/** A timer queue: many deadlines share one timer. */

import { attemptAll } from './attempt-all.ts'
import { DeadlineHeap, type Due } from './core/collections/deadline-heap.ts'
import type { Clock } from './ports.ts'
import { Wakeup } from './wakeup.ts'

/** Deadlines are rounded up to this, so the timer is not reset for each one. */
const RESOLUTION_MS = 5

/**
 * A timer this late means that the process was suspended or blocked. Deadlines then get a short grace period in which
 * pending input is read, at most once per cooldown.
 */
const STALL_MS = 500
const GRACE_MS = 100
const GRACE_COOLDOWN_MS = 5_000

export class TimerQueue<T extends Due> {
  readonly #deadlines = new DeadlineHeap<T>()
  readonly #wakeup: Wakeup
  /** When a stall was last detected, in monotonic ms. */
  #stalledAt = Number.NEGATIVE_INFINITY

  /**
   * Set `graceAfterStall` if unread input, such as an acknowledgement, may have met a deadline. It enables the grace
   * period.
   */
  constructor(clock: Clock, due: (item: T) => void, graceAfterStall = false) {
    const next = () =>
      Math.max(this.#stalledAt + GRACE_MS, Math.ceil(this.#deadlines.next / RESOLUTION_MS) * RESOLUTION_MS)
    this.#wakeup = new Wakeup(clock, next, (now) => {
      if (!graceAfterStall || !this.#startsGrace(now)) attemptAll(this.#taken(now), due)
    })
  }

  #startsGrace(now: number): boolean {
    if (now - this.#deadlines.next <= STALL_MS || now - this.#stalledAt <= GRACE_COOLDOWN_MS) return false
    this.#stalledAt = now
    return true
  }

  add(item: T): void {
    this.#deadlines.add(item)
    this.#wakeup.arm()
  }

  remove(item: T): void {
    this.#deadlines.remove(item)
  }

  stop(): void {
    this.#wakeup.stop()
  }

  /** Takes items lazily, because one callback may cancel another item. */
  *#taken(now: number): Iterable<T> {
    for (let item = this.#deadlines.take(now); item !== undefined; item = this.#deadlines.take(now)) yield item
  }
}
