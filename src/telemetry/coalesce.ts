/** Coalesces repeated events: reports the first at once, then one total per second. */

import type { Clock, Timer } from '../base/ports.ts'

/** Further keys are not reported. Keys can contain names that a peer chooses, so their number must be bounded. */
const MAX_KEYS = 1_000

interface Pending {
  count: number
  bytes: number
  report: (count: number, bytes: number) => void
  timer: Timer
}

export class Coalescer {
  readonly #clock: Clock
  readonly #pending = new Map<string, Pending>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  note(key: string, bytes: number, report: (count: number, bytes: number) => void): void {
    const pending = this.#pending.get(key)
    if (pending !== undefined) {
      pending.count++
      pending.bytes += bytes
      pending.report = report
      return
    }
    if (this.#pending.size >= MAX_KEYS) return
    report(1, bytes)
    this.#wait(key, report)
  }

  #wait(key: string, report: Pending['report']): void {
    const timer = this.#clock.after(1_000, () => {
      const { count, bytes, report } = this.#pending.get(key)!
      this.#pending.delete(key)
      if (count === 0) return
      report(count, bytes)
      this.#wait(key, report)
    })
    this.#pending.set(key, { count: 0, bytes: 0, report, timer })
  }

  /** Reports pending totals and clears all state. */
  stop(): void {
    for (const { count, bytes, report, timer } of this.#pending.values()) {
      timer.cancel()
      if (count > 0) report(count, bytes)
    }
    this.#pending.clear()
  }
}
