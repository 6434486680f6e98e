/** Calls that the leader holds until it has news for them. */

import type { Clock } from '../../../base/ports.ts'

export class HeldCalls<Interest> {
  readonly #clock: Clock
  readonly #held = new Map<() => void, Interest>()
  #stopped = false

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Resolves after `ms`, or when `wake` selects the interest. */
  hold(ms: number, interest: Interest): Promise<void> {
    if (this.#stopped) return Promise.resolve()
    const { promise, resolve } = Promise.withResolvers<void>()
    const end = (): void => {
      timer.cancel()
      this.#held.delete(end)
      resolve()
    }
    const timer = this.#clock.after(ms, end)
    this.#held.set(end, interest)
    return promise
  }

  wake(selects: (interest: Interest) => boolean = () => true): void {
    for (const [end, interest] of this.#held) if (selects(interest)) end()
  }

  stop(): void {
    this.#stopped = true
    this.wake()
  }
}
