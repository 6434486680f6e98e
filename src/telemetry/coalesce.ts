/** Coalesces repeated events: reports the first at once, then one total per second. */

import type { Clock, Timer } from '../base/ports.ts'

/** Further keys are not reported. Keys can contain names that a peer chooses, so their number must be bounded. */
const MAX_KEYS = 1_000

interface Pending {
  count: number
  bytes: number
  tell: (count: number, bytes: number) => void
  timer: Timer
}

export class Coalescer {
  readonly #clock: Clock
  readonly #pending = new Map<string, Pending>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  note(key: string, bytes: number, tell: (count: number, bytes: number) => void): void {
    const pending = this.#pending.get(key)
    if (pending !== undefined) {
      pending.count++
      pending.bytes += bytes
      pending.tell = tell
      return
    }
    if (this.#pending.size >= MAX_KEYS) return
    tell(1, bytes)
    this.#wait(key, tell)
  }

  #wait(key: string, tell: Pending['tell']): void {
    const timer = this.#clock.after(1_000, () => {
      const { count, bytes, tell } = this.#pending.get(key)!
      this.#pending.delete(key)
      if (count === 0) return
      tell(count, bytes)
      this.#wait(key, tell)
    })
    this.#pending.set(key, { count: 0, bytes: 0, tell, timer })
  }

  /** Reports pending totals and clears all state. */
  stop(): void {
    for (const { count, bytes, tell, timer } of this.#pending.values()) {
      timer.cancel()
      if (count > 0) tell(count, bytes)
    }
    this.#pending.clear()
  }
}
