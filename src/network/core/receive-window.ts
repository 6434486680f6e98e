import { AdaptiveWindow, isLongPath, MinRoundTrip, type WindowBudget } from '../../base/core/flow/adaptive-window.ts'

/** The window with which every Yamux stream starts, in both directions. */
export const INITIAL_WINDOW_BYTES = 2 ** 18

/**
 * Keeps a nearby receiver busy while its update is in flight. A full window delays a control message by 8 ms at 250
 * MB/s. Half this size slows small messages by 10%, and twice the size gains nothing.
 */
const MIN_WINDOW_BYTES = 2 ** 21

/**
 * The receive window of a Yamux stream. It opens to its minimum once half of the initial window is used, so small
 * messages cause no replies. On a long path it then follows the bandwidth-delay product.
 * On a slow path, the sender's `SendWindow` is the tighter bound.
 */
export class ReceiveWindow {
  readonly #window: AdaptiveWindow
  readonly #roundTrip = new MinRoundTrip()
  #size = INITIAL_WINDOW_BYTES
  #step = INITIAL_WINDOW_BYTES / 2
  #used = 0
  /** When the update that is being timed was sent, and how much the peer could still send without it. */
  #timedAt = 0
  #beforeTimed = Number.POSITIVE_INFINITY
  #sampled = Number.POSITIVE_INFINITY

  constructor(maxBytes: number, budget: WindowBudget) {
    const max = Math.max(INITIAL_WINDOW_BYTES, maxBytes)
    this.#window = new AdaptiveWindow({ min: Math.min(MIN_WINDOW_BYTES, max), max, cost: 1 }, budget)
  }

  get updateDue(): boolean {
    return this.#used >= this.#step
  }

  /** Whether the peer may send this much. */
  allows(bytes: number): boolean {
    return this.#used + bytes <= this.#size
  }

  /** Returns true if the bytes answer the update that is being timed. Call `sample` then. */
  use(bytes: number): boolean {
    this.#used += bytes
    return (this.#beforeTimed -= bytes) < 0
  }

  /**
   * Data that needed an update arrives at least a round trip after it. This corrects an estimate from a busy start-up,
   * which no ping can do once the transfer has built a queue.
   */
  sample(now: number): void {
    this.#sampled = now - this.#timedAt
    this.#beforeTimed = Number.POSITIVE_INFINITY
  }

  /** Reopens the window and returns the increment for the peer. It grows only if the reader `keepsUp`. Times are in ms. */
  update(now: number, roundTrip: number | undefined, keepsUp: boolean): number {
    const window = this.#window
    window.consume(this.#used, now, this.#roundTrip.update(roundTrip && Math.min(roundTrip, this.#sampled), now))
    this.#sampled = Number.POSITIVE_INFINITY
    if (keepsUp) window.grow()
    const increment = this.#used + window.size - this.#size
    if (increment > 0 && this.#beforeTimed === Number.POSITIVE_INFINITY && isLongPath(roundTrip)) {
      this.#timedAt = now
      this.#beforeTimed = this.#size - this.#used
    }
    this.#size = window.size
    this.#step = window.step
    this.#used = 0
    return increment
  }

  /** Call when the stream has closed. */
  release(): void {
    this.#window.release()
  }
}
