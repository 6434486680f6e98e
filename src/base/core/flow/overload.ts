/** Detects overload from queueing delay and decides which priorities to shed. */

import type { Priority } from '../../../../protocols/envelope/message/message.ts'

export interface OverloadSettings {
  /** The acceptable queueing delay, in ms. */
  target: number
  /** The measurement window in ms. At least one delay in each window must meet the target. */
  interval: number
}

/**
 * Used for the event loop and for request queues. The target is a tenth of the default request timeout. At 100 ms,
 * nodes on a busy machine shed requests that they could have answered in time.
 */
export const OVERLOAD: OverloadSettings = { target: 500, interval: 1_000 }

/** The level from which a priority is shed. */
const SHED_FROM: Readonly<Record<Priority, number>> = {
  low: 1,
  normal: 2,
  high: Number.POSITIVE_INFINITY,
  critical: Number.POSITIVE_INFINITY
}
const MAX_LEVEL = 2

/**
 * Measures the minimum delay per interval, as CoDel does (Nichols and Jacobson, "Controlling Queue Delay", 2012). A
 * healthy queue drains occasionally, so a burst or a GC pause does not count as overload.
 *
 * Reacts as DAGOR does (Zhou et al., "Overload Control for Scaling WeChat Microservices", 2018). A bad interval raises
 * the level, a good one lowers it, and each level above 0 sheds one more priority.
 */
export class OverloadDetector {
  readonly #settings: OverloadSettings
  #level = 0
  #minDelay = Number.POSITIVE_INFINITY
  #until = Number.NEGATIVE_INFINITY

  constructor(settings: OverloadSettings) {
    this.#settings = settings
  }

  /** 0 while not overloaded. */
  get level(): number {
    return this.#level
  }

  /** Records a wait of `delay` ms that ended at the monotonic time `now`. */
  observe(delay: number, now: number): void {
    // The queue was empty for a whole interval before this item arrived.
    if (now - delay >= this.#until + this.#settings.interval) this.#begin(0, now)
    else if (now >= this.#until) this.#begin(this.#nextLevel, now)
    if (delay < this.#minDelay) this.#minDelay = delay
  }

  /** Records that the queue has been empty since the last sample. */
  idle(now: number): void {
    if (now >= this.#until + this.#settings.interval) this.#begin(0, now)
  }

  sheds(priority: Priority = 'normal'): boolean {
    return this.#level >= SHED_FROM[priority]
  }

  get #nextLevel(): number {
    return this.#minDelay > this.#settings.target ? Math.min(MAX_LEVEL, this.#level + 1) : Math.max(0, this.#level - 1)
  }

  #begin(level: number, now: number): void {
    this.#level = level
    this.#minDelay = Number.POSITIVE_INFINITY
    this.#until = now + this.#settings.interval
  }
}
