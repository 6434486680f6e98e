import type { Clock } from '../../src/base/ports.ts'

/** A clock whose timers can be counted. */
export class CountingClock {
  now = 0
  /** The number of timers that have fired. */
  rung = 0
  readonly #timers = new Set<{ at: number; run: () => void }>()
  readonly clock = {
    monotonic: () => this.now,
    after: (ms: number, run: () => void) => {
      const timer = { at: this.now + ms, run }
      this.#timers.add(timer)
      return { cancel: () => this.#timers.delete(timer) }
    }
  } as unknown as Clock

  get pending(): number {
    return this.#timers.size
  }

  /** Advances the clock by 1 ms. */
  tick(): void {
    this.now++
    for (const timer of [...this.#timers]) {
      if (timer.at > this.now || !this.#timers.delete(timer)) continue
      this.rung++
      timer.run()
    }
  }
}
