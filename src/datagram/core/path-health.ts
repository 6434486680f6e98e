/** Decides when to fall back from datagrams to the stream, and when to try datagrams again. */

import type { Random } from '../../base/core/machine.ts'
import { backoff } from '../../base/core/retry.ts'

/** At 5% loss each way, this many consecutive timeouts occur about once in 100,000 calls. */
const MAX_TIMEOUTS = 3
/** Limit on the moving average of loss. Above it, fewer than half of all calls succeed on the first try. */
const MAX_LOSS = 0.3
const WEIGHT = 1 / 64
/** Exponential backoff with equal jitter. */
const BACKOFF_BASE_MS = 1_000
const BACKOFF_MAX_MS = 300_000
/** The backoff resets once a path has worked for this long. */
const STABLE_MS = 60_000

export class PathHealth {
  open = false
  /** Moving average of the loss rate. */
  loss = 0
  readonly #random: Random
  #failures = 0
  #openedAt = 0
  #retryAt = Number.NEGATIVE_INFINITY

  constructor(random: Random) {
    this.#random = random
  }

  /** Returns true once after each backoff while the path is closed. The caller must then send a probe. */
  tries(now: number): boolean {
    if (this.open || now < this.#retryAt) return false
    this.#retryAt = Number.POSITIVE_INFINITY
    return true
  }

  /** Opens the path after an acknowledgement, or after any packet if the path has never failed. */
  proved(now: number): void {
    if (this.open) return
    this.open = true
    this.#openedAt = now
    this.loss = 0
  }

  get failed(): boolean {
    return this.#failures > 0
  }

  arrived(): void {
    this.loss -= this.loss * WEIGHT
  }

  /** Records a loss. Returns true if the path has now failed. */
  lost(now: number): boolean {
    this.loss += (1 - this.loss) * WEIGHT
    return this.loss > MAX_LOSS && this.#fail(now)
  }

  /** Returns true if this many consecutive timeouts fail the path. */
  silent(timeouts: number, now: number): boolean {
    return timeouts >= MAX_TIMEOUTS && this.#fail(now)
  }

  #fail(now: number): boolean {
    if (this.open && now - this.#openedAt > STABLE_MS) this.#failures = 0
    const wait = backoff(BACKOFF_BASE_MS, this.#failures, BACKOFF_MAX_MS)
    this.#failures++
    this.#retryAt = now + (wait * (1 + this.#random())) / 2
    this.open = false
    return true
  }
}
