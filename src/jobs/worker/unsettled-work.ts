/** Follows the functions of a run's steps until they settle, also after they were aborted. */

import type { Clock, Timer } from '../../base/ports.ts'

/** How long a function is followed after its abort. It is enough for a model call. */
const FOLLOW_MS = 120_000

export class UnsettledWork {
  readonly #clock: Clock
  /** Each with the timer that gives it up, once it is aborted. */
  readonly #open = new Map<object, Timer | undefined>()
  #settled: PromiseWithResolvers<void> | undefined

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Undefined if no work is open. */
  get settling(): Promise<void> | undefined {
    return this.#open.size === 0 ? undefined : (this.#settled ??= Promise.withResolvers()).promise
  }

  add(work: object): void {
    this.#open.set(work, undefined)
  }

  /** Calls `givenUp` unless the work ends within `FOLLOW_MS`. */
  aborted(work: object, givenUp?: () => void): void {
    if (!this.#open.has(work) || this.#open.get(work) !== undefined) return
    const timer = this.#clock.after(FOLLOW_MS, () => {
      this.delete(work)
      givenUp?.()
    })
    this.#open.set(work, timer)
  }

  /** Adds work that no caller waits for. It must not reject. */
  follow(work: Promise<unknown>, givenUp?: () => void): void {
    this.add(work)
    this.aborted(work, givenUp)
    void work.then(() => this.delete(work))
  }

  delete(work: object): void {
    this.#open.get(work)?.cancel()
    this.#open.delete(work)
    if (this.#settled === undefined || this.#open.size > 0) return
    // The undo of a late step may be about to begin.
    this.#clock.endOfIteration(() => {
      if (this.#open.size > 0) return
      this.#settled?.resolve()
      this.#settled = undefined
    })
  }
}
