/** Calls that the leader holds until it has news for them. */

import type { Clock } from '../../../base/ports.ts'

export class HeldCalls<Interest> {
  readonly #clock: Clock
  readonly #held = new Map<Interest, Set<() => void>>()
  #stopped = false

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Resolves after `ms`, or when `wake` selects the interest. */
  hold(ms: number, interest: Interest): Promise<void> {
    if (this.#stopped) return Promise.resolve()
    const { promise, resolve } = Promise.withResolvers<void>()
    const ends = this.#held.get(interest) ?? new Set<() => void>()
    const end = (): void => {
      timer.cancel()
      if (ends.delete(end) && ends.size === 0) this.#held.delete(interest)
      resolve()
    }
    const timer = this.#clock.after(ms, end)
    this.#held.set(interest, ends.add(end))
    return promise
  }

  wake(selects: (interest: Interest) => boolean = () => true): void {
    for (const interest of this.#held.keys()) if (selects(interest)) this.wakeOne(interest)
  }

  /** It does not visit the calls of other interests. */
  wakeOne(interest: Interest): void {
    for (const end of this.#held.get(interest) ?? []) end()
  }

  stop(): void {
    this.#stopped = true
    this.wake()
  }
}
