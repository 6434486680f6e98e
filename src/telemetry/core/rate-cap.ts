/** Fixed-window rate limiter: admits at most `limit` events in each second. */
export class RateCap {
  readonly #limit: number
  #left = 0
  #windowEnd = Number.NEGATIVE_INFINITY

  constructor(limit: number) {
    this.#limit = limit
  }

  /** `now` is in monotonic ms. */
  admits(now: number): boolean {
    if (now >= this.#windowEnd) {
      this.#windowEnd = now + 1_000
      this.#left = this.#limit
    }
    return this.#left-- > 0
  }
}
