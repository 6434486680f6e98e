import type { Clock, Timer } from './ports.ts'

/**
 * A single timer for a state machine's next deadline. Most deadlines are cancelled or postponed, so the timer is reset
 * only for an earlier one and may fire with nothing to do.
 */
export class Wakeup {
  readonly #clock: Clock
  readonly #next: () => number
  readonly #wake: (now: number) => void
  #timer: Timer | undefined
  #at = Number.POSITIVE_INFINITY

  /** `next` returns the next deadline in monotonic ms. */
  constructor(clock: Clock, next: () => number, wake: (now: number) => void) {
    this.#clock = clock
    this.#next = next
    this.#wake = wake
  }

  /** Call whenever the next deadline may have moved earlier. */
  arm(): void {
    const next = this.#next()
    if (next >= this.#at) return
    this.#timer?.cancel()
    this.#at = next
    // Node.js timers use whole ms. Round up so that the timer does not fire early.
    this.#timer = this.#clock.after(Math.max(1, Math.ceil(next - this.#clock.monotonic())), () => {
      this.#at = Number.POSITIVE_INFINITY
      try {
        this.#wake(this.#clock.monotonic())
      } finally {
        this.arm()
      }
    })
  }

  /** Stops permanently. Later calls to `arm` have no effect. */
  stop(): void {
    this.#timer?.cancel()
    this.#at = Number.NEGATIVE_INFINITY
  }
}
