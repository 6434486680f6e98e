/** Token bucket rate limiter. */

/**
 * The parameters of a token bucket. It starts with `capacity` tokens and gains `refillRate` per second, up to
 * `capacity + burst`. In any `w` seconds, at most `capacity + burst + refillRate · w` tokens can be taken.
 */
export interface RateDefinition {
  readonly capacity: number
  /** Tokens per second. */
  readonly refillRate: number
  readonly burst: number
}

/** Tolerance for floating-point error, in tokens. */
const ROUNDING = 1e-6

/**
 * A lazily refilled token bucket. Time is passed as `inflow`, the cumulative tokens granted to each bucket of a
 * definition. One addition therefore refills all of them, without timers.
 */
export class TokenBucket {
  #level: number
  #inflow: number

  constructor(level: number, inflow: number) {
    this.#level = level
    this.#inflow = inflow
  }

  /** Refills the bucket up to the given maximum and returns its level. */
  level(inflow: number, max: number): number {
    this.#level = Math.min(max, this.#level + inflow - this.#inflow)
    this.#inflow = inflow
    return this.#level
  }

  take(tokens: number, inflow: number, max: number): boolean {
    const level = this.level(inflow, max)
    if (level + ROUNDING < tokens) return false
    this.#level = Math.max(0, level - tokens)
    return true
  }

  addTokens(tokens: number, inflow: number, max: number): void {
    this.#level = this.level(inflow, max) + tokens
  }
}
