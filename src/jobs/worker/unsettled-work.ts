/** Follows the functions of a run's steps until they settle, also after they were aborted. */

import type { Clock, Timer } from '../../base/ports.ts'
import type { CallSpec } from '../core/run/ports.ts'

/** How long a function is followed after its abort. It is enough for a model call. */
const FOLLOW_MS = 120_000

export class UnsettledWork {
  readonly #clock: Clock
  /** Each with its step. */
  readonly #open = new Map<object, CallSpec>()
  /** The timers that give up aborted work. */
  #timers: Map<object, Timer> | undefined
  #settled: PromiseWithResolvers<void> | undefined

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Undefined if no work is open. */
  get settling(): Promise<void> | undefined {
    return this.#open.size === 0 ? undefined : (this.#settled ??= Promise.withResolvers()).promise
  }

  /** The name of a step whose `undo` is running, or may have to run. */
  get stepToUndo(): string | undefined {
    return this.#open.values().find(({ undo }) => undo !== undefined)?.name
  }

  add(work: object, step: CallSpec): void {
    this.#open.set(work, step)
  }

  /** Calls `givenUp` unless the work ends within `FOLLOW_MS`. */
  aborted(work: object, givenUp?: () => void): void {
    if (!this.#open.has(work) || this.#timers?.has(work)) return
    const timer = this.#clock.after(FOLLOW_MS, () => {
      this.delete(work)
      givenUp?.()
    })
    ;(this.#timers ??= new Map()).set(work, timer)
  }

  /** Adds work that no caller waits for. It must not reject. */
  follow(work: Promise<unknown>, step: CallSpec, givenUp: () => void): void {
    this.add(work, step)
    this.aborted(work, givenUp)
    void work.then(() => this.delete(work))
  }

  delete(work: object): void {
    this.#timers?.get(work)?.cancel()
    this.#timers?.delete(work)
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
