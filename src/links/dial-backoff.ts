import type { Clock, RandomSource } from '../base/ports.ts'

/** Between attempts to reach a peer: 50 ms doubling to 5 s, full jitter. A guess, halved by each test of it. */
const FIRST = 50
const MAX = 5_000
/** Ways that are kept in mind. */
const KEPT = 4_096

/** A way that led nowhere: how often in a row, until when (monotonic ms) it is not tried, and whom that ends for. */
interface Failure {
  count: number
  until: number
  over: PromiseWithResolvers<void> | undefined
}

/** When to try again what could not be reached. A way is a peer, or a peer over one transport: the one says nothing about the other. */
export class DialBackoff {
  readonly #clock: Clock
  readonly #rng: RandomSource
  readonly #failures = new Map<string, Failure>()

  constructor(clock: Clock, rng: RandomSource) {
    this.#clock = clock
    this.#rng = rng
  }

  holds(way: string): boolean {
    return this.#failures.has(way)
  }

  /** Until its time is over, or the way is heard to be open. */
  async wait(way: string): Promise<void> {
    const failure = this.#failures.get(way)
    if (failure === undefined) return
    const wait = failure.until - this.#clock.monotonic()
    if (wait <= 0) return
    failure.over ??= Promise.withResolvers()
    const timer = this.#clock.after(wait, failure.over.resolve)
    await failure.over.promise
    timer.cancel()
  }

  /** Nothing speaks for waiting any longer. */
  open(way: string): void {
    this.#failures.get(way)?.over?.resolve()
    this.#failures.delete(way)
  }

  /** Links that were being opened together fail together: that is one failure, and whoever waits for its end still does. */
  failed(way: string): void {
    const now = this.#clock.monotonic()
    const former = this.#failures.get(way)
    if (former !== undefined && now < former.until) return
    const count = (former?.count ?? 0) + 1
    const until = now + Math.min(MAX, FIRST * 2 ** (count - 1)) * this.#rng.random()
    if (this.#failures.size > KEPT) this.#failures.clear()
    this.#failures.set(way, { count, until, over: undefined })
  }
}
