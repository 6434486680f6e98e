import type { Random } from '../../base/core/machine.ts'

/** Time-outs in a row after which a path is silent. With a twentieth lost each way that takes a hundred thousand calls. */
const SILENT = 3
/** Share lost from which a path is no use, on a mean over the last 64 or so. A guess: then hardly half of the calls pass at once. */
const TOO_LOSSY = 0.3
const WEIGHT = 1 / 64
/** ms until a path that failed is tried again, doubling, with full jitter on the second half. Guesses. */
const FIRST = 1_000
const LONGEST = 300_000
/** ms for which a path has to hold until its next failure counts as its first. */
const REPENTED = 60_000

/** Whether datagrams are of use between two hosts: else everything goes over the stream, and they are tried again later. */
export class PathHealth {
  open = false
  /** Share of what was sent that did not come, of late. */
  loss = 0
  readonly #random: Random
  #failures = 0
  #openedAt = 0
  #retryAt = Number.NEGATIVE_INFINITY

  constructor(random: Random) {
    this.#random = random
  }

  /** True once after each back-off while nothing passes: something is to be sent that asks for an answer. */
  tries(now: number): boolean {
    if (this.open || now < this.#retryAt) return false
    this.#retryAt = Number.POSITIVE_INFINITY
    return true
  }

  /** Something that was sent has come, or, of a path that did not fail yet, something came from there. */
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

  /** Returns true where the path is no use any longer. */
  lost(now: number): boolean {
    this.loss += (1 - this.loss) * WEIGHT
    return this.loss > TOO_LOSSY && this.#fail(now)
  }

  /** Nothing was heard for so many time-outs. Returns true where the path is silent. */
  silent(timeouts: number, now: number): boolean {
    return timeouts >= SILENT && this.#fail(now)
  }

  #fail(now: number): boolean {
    if (this.open && now - this.#openedAt > REPENTED) this.#failures = 0
    const wait = Math.min(LONGEST, FIRST * 2 ** this.#failures)
    this.#failures++
    this.#retryAt = now + (wait * (1 + this.#random())) / 2
    this.open = false
    return true
  }
}
