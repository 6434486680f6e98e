/** Limits how long one publisher can delay readers that are waiting for its keys. */

import type { Clock } from '../../base/ports.ts'
import { PeerQuota } from '../../network/core/peer-quota.ts'

/** Per host: 5 s at once, then 5% of elapsed time. */
const WAIT_BUDGET_MS = { burst: 5_000, perSecond: 50 } as const

export class KeyWaiter {
  readonly #clock: Clock
  readonly #left: PeerQuota

  constructor(clock: Clock) {
    this.#clock = clock
    this.#left = new PeerQuota(WAIT_BUDGET_MS, clock.monotonic())
  }

  /**
   * Resolves with the result of `ask`, or of `late` when the host's budget runs out. A result within the same event
   * loop iteration is free. With `always`, `ask` runs even without budget, so cached keys still work.
   */
  async with<T>(peer: string, ask: () => Promise<T>, late: () => T, always = false): Promise<T> {
    const clock = this.#clock
    const since = clock.monotonic()
    const left = Math.max(0, this.#left.left(peer, since))
    if (left === 0 && !always) return late()
    const over = Promise.withResolvers<T>()
    const timer = clock.after(left, () => over.resolve(late()))
    let hasWaited = false
    clock.endOfIteration(() => {
      hasWaited = true
    })
    try {
      return await Promise.race([ask(), over.promise])
    } finally {
      timer.cancel()
      const now = clock.monotonic()
      // Concurrent readers share one wait. A debt would drop the host's publications long after it has returned.
      if (hasWaited) this.#left.charge(peer, Math.min(now - since, this.#left.left(peer, now)), now)
    }
  }
}
