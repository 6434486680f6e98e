/** Estimates how many unstarted items a pool worker should queue. */

/** Bounds on how far ahead a pool worker queues work, in ms. */
const MIN_HORIZON_MS = 10
const MAX_HORIZON_MS = 500
const MAX_PREFETCH = 1_024
/** The weight of a new sample in a moving average, as in TCP's smoothed round-trip time. */
const GAIN = 1 / 8

/**
 * Prefetch estimator. It decides how many unstarted items a pool worker keeps: as many as its handler starts in twice
 * the time that fetching more takes. That is none for a slow handler and hundreds for a fast one.
 */
export class Prefetch {
  readonly #concurrency: number
  #meanRunMs: number | undefined
  #meanFetchMs = 0
  #progressed = false
  #stalled = false

  constructor(concurrency: number) {
    this.#concurrency = concurrency
  }

  /** The moving average of the handler's run time. Undefined until a run has ended. */
  get meanRunMs(): number | undefined {
    return this.#meanRunMs
  }

  get horizonMs(): number {
    return Math.min(MAX_HORIZON_MS, Math.max(MIN_HORIZON_MS, 2 * this.#meanFetchMs))
  }

  get limit(): number {
    if (this.#stalled || this.#meanRunMs === undefined) return 0
    return Math.min(MAX_PREFETCH, Math.floor((this.#concurrency * this.horizonMs) / this.#meanRunMs))
  }

  /** Whether measurements show that a queued item would wait longer than the horizon. */
  get slow(): boolean {
    return this.#stalled || (this.#meanRunMs !== undefined && this.limit === 0)
  }

  /** Records the duration of one handler run. */
  ran(ms: number): void {
    this.#meanRunMs = this.#meanRunMs === undefined ? ms : this.#meanRunMs + GAIN * (ms - this.#meanRunMs)
    this.#progressed = true
    this.#stalled = false
  }

  /** Records the time from an offer to the arrival of its first item. */
  fetched(ms: number): void {
    this.#meanFetchMs += GAIN * (ms - this.#meanFetchMs)
  }

  /** Called once per horizon while items are queued. A horizon without a finished run overrides the average. */
  tick(): void {
    this.#stalled = !this.#progressed
    this.#progressed = false
  }
}
