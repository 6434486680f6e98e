/** The window with which every Yamux stream starts, in both directions. */
export const INITIAL_WINDOW_BYTES = 2 ** 18

/**
 * Keeps a nearby receiver busy while its update is in flight. A full window delays a control message by 8 ms at 250
 * MB/s. Half this size slows small messages by 10%, and twice the size gains nothing.
 */
const MIN_WINDOW_BYTES = 2 ** 21
/** Window per ms of round-trip time, enough to fill 1 Gbit/s. */
const BYTES_PER_MS = 125_000

/**
 * The receive window of a Yamux stream. An update is due once half of it is used, so small messages cause no replies.
 * Its size follows the minimum round-trip time, because higher samples include queueing. It never shrinks.
 */
export class ReceiveWindow {
  readonly #maxBytes: number
  #size = INITIAL_WINDOW_BYTES
  #used = 0
  #minRoundTrip = Number.POSITIVE_INFINITY

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes
  }

  get updateDue(): boolean {
    return this.#used >= this.#size / 2
  }

  /** Whether the peer may send this much. */
  allows(bytes: number): boolean {
    return this.#used + bytes <= this.#size
  }

  use(bytes: number): void {
    this.#used += bytes
  }

  /** Reopens the window and returns the increment for the peer. `roundTrip` is in ms. */
  update(roundTrip: number | undefined): number {
    this.#minRoundTrip = Math.min(this.#minRoundTrip, roundTrip ?? Number.POSITIVE_INFINITY)
    const forDistance = Number.isFinite(this.#minRoundTrip) ? Math.ceil(this.#minRoundTrip * BYTES_PER_MS) : 0
    const size = Math.max(this.#size, Math.min(Math.max(MIN_WINDOW_BYTES, forDistance), this.#maxBytes))
    const increment = this.#used + size - this.#size
    this.#size = size
    this.#used = 0
    return increment
  }
}
