import type { Clock } from '../../base/ports.ts'
import { PeerQuota } from '../../network/core/peer-quota.ts'

/** ms for which one host may let readers wait for its keys: at once, and of each second after that. Guesses: a request's time-out, and a twentieth. */
const WAITED = { burst: 5_000, perSecond: 50 } as const

/** Waits for hosts, but no longer for each than it may hold up what others say. */
export class KeyWaiter {
  readonly #clock: Clock
  readonly #left: PeerQuota

  constructor(clock: Clock) {
    this.#clock = clock
    this.#left = new PeerQuota(WAITED, clock.monotonic())
  }

  /**
   * What `ask` resolves with, or `late` where that takes too long. Whatever needs no answer costs the host nothing. `always`: it is asked
   * although nobody waits for that host any more, and what needs no answer still comes.
   */
  async with<T>(peer: string, ask: () => Promise<T>, late: () => T, always = false): Promise<T> {
    const clock = this.#clock
    const since = clock.monotonic()
    const left = Math.max(0, this.#left.left(peer, since))
    if (left === 0 && !always) return late()
    const over = Promise.withResolvers<T>()
    const timer = clock.after(left, () => over.resolve(late()))
    let hasWaited = false
    clock.endOfTurn(() => {
      hasWaited = true
    })
    try {
      return await Promise.race([ask(), over.promise])
    } finally {
      timer.cancel()
      const now = clock.monotonic()
      if (hasWaited) this.#left.charge(peer, now - since, now)
    }
  }
}
