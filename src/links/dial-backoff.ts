/** Exponential backoff with full jitter between attempts to reach a peer. */

import { MAX_TRACKED_PEERS } from '../base/core/collections/bounded-map.ts'
import { backoff } from '../base/core/retry.ts'
import type { Clock, RandomSource } from '../base/ports.ts'

const BASE_MS = 50
const MAX_MS = 5_000
const MAX_TARGETS = MAX_TRACKED_PEERS

/** Consecutive failures, the monotonic end of the backoff, and the promise that waiters share. */
interface Failure {
  count: number
  until: number
  over: PromiseWithResolvers<void> | undefined
}

/** A target is a peer, or a peer over one transport. Each target backs off independently. */
export class DialBackoff {
  readonly #clock: Clock
  readonly #rng: RandomSource
  readonly #failures = new Map<string, Failure>()

  constructor(clock: Clock, rng: RandomSource) {
    this.#clock = clock
    this.#rng = rng
  }

  holds(target: string): boolean {
    return this.#failures.has(target)
  }

  /** Waits until the backoff ends or `open` is called. */
  async wait(target: string): Promise<void> {
    const failure = this.#failures.get(target)
    if (failure === undefined) return
    const wait = failure.until - this.#clock.monotonic()
    if (wait <= 0) return
    failure.over ??= Promise.withResolvers()
    const timer = this.#clock.after(wait, failure.over.resolve)
    await failure.over.promise
    timer.cancel()
  }

  /** Clears the backoff and wakes its waiters. */
  open(target: string): void {
    this.#failures.get(target)?.over?.resolve()
    this.#failures.delete(target)
  }

  /** Failures during a backoff are ignored, so links that fail together count once. */
  failed(target: string): void {
    const now = this.#clock.monotonic()
    const former = this.#failures.get(target)
    if (former !== undefined && now < former.until) return
    const count = (former?.count ?? 0) + 1
    const until = now + backoff(BASE_MS, count - 1, MAX_MS) * this.#rng.random()
    if (this.#failures.size > MAX_TARGETS) this.#failures.clear()
    this.#failures.set(target, { count, until, over: undefined })
  }
}
