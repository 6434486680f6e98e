/** A bit set of linearized operations, with compact keys for the search cache. */

import type { Step, Value } from './register.ts'

/** Bits per key character. */
const WORD = 16
/** Words in a key's header, which holds the state and the position of the first pending step. */
const HEAD = 4

/**
 * Bit set of linearized steps. Completed steps are linearized roughly in order, so a key stores only the position of
 * the first pending step and the few words after it. Steps with unknown outcomes are stored separately.
 */
export class LinearizedSet {
  readonly #places: Int32Array
  readonly #ending: Uint16Array
  readonly #open: Uint16Array
  readonly #startOfOpen: number
  /** Scratch buffer for keys, viewed as words and as bytes. */
  readonly #text: Uint16Array
  readonly #bytes: Buffer
  /** Words before `#low` are full, and words after `#high` are empty. */
  #low = 0
  #high = 0

  constructor(steps: readonly Step[]) {
    const ending = steps.filter(({ end }) => end !== Infinity).length
    this.#startOfOpen = ending
    this.#ending = new Uint16Array(Math.ceil(ending / WORD) + 1)
    this.#open = new Uint16Array(Math.ceil((steps.length - ending) / WORD))
    this.#text = new Uint16Array(HEAD + this.#ending.length + this.#open.length)
    this.#bytes = Buffer.from(this.#text.buffer)
    this.#places = new Int32Array(steps.length)
    let [nextEnding, nextOpen] = [0, ending]
    for (const [i, { end }] of steps.entries()) this.#places[i] = end === Infinity ? nextOpen++ : nextEnding++
  }

  /** Adds or removes a step. */
  flip(step: number): void {
    const place = this.#places[step]!
    if (place >= this.#startOfOpen) {
      const at = place - this.#startOfOpen
      this.#open[Math.floor(at / WORD)]! ^= 1 << (at % WORD)
      return
    }
    const word = Math.floor(place / WORD)
    this.#ending[word]! ^= 1 << (place % WORD)
    this.#low = Math.min(this.#low, word)
    this.#high = Math.max(this.#high, word)
  }

  has(step: number): boolean {
    const place = this.#places[step]!
    const at = place - this.#startOfOpen
    const words = at >= 0 ? this.#open : this.#ending
    const bit = at >= 0 ? at : place
    return (words[Math.floor(bit / WORD)]! & (1 << (bit % WORD))) !== 0
  }

  /** Returns a unique key for this set and register state. */
  key(state: Value): string {
    const words = this.#ending
    while (words[this.#low] === 0xffff) this.#low++
    this.#high = Math.max(this.#high, this.#low)
    while (this.#high > this.#low && words[this.#high] === 0) this.#high--
    const window = words.subarray(this.#low, this.#high + 1)
    const text = this.#text
    text[0] = this.#low
    text[1] = state
    text[2] = state >> WORD
    text[3] = this.#low >> WORD
    text.set(window, HEAD)
    text.set(this.#open, HEAD + window.length)
    return this.#bytes.toString('utf16le', 0, 2 * (HEAD + window.length + this.#open.length))
  }
}
