/** Sliding anti-replay window over packet or call numbers (RFC 6479). */

/** The newest word is only partly in use, so it does not count towards the window. */
const WORDS = 64

/** Numbers this far below the highest count as seen. */
export const WINDOW_SIZE = (WORDS - 1) * 32

/** A ring of 32-bit words. Advancing clears the words that it passes, so no shifting is needed. */
export class PacketWindow {
  /** -1 before the first number. */
  highest = -1
  readonly #words = new Uint32Array(WORDS)

  /** True for a duplicate, or a number older than the window. */
  has(number: number): boolean {
    if (number > this.highest) return false
    if (this.highest - number >= WINDOW_SIZE) return true
    return (this.#words[wordOf(number) % WORDS]! & (1 << (number % 32))) !== 0
  }

  /** Requires that `has(number)` is false. */
  add(number: number): void {
    if (number > this.highest) {
      const last = wordOf(number)
      const first = Math.max(wordOf(this.highest) + 1, last - WORDS + 1)
      for (let word = first; word <= last; word++) this.#words[word % WORDS] = 0
      this.highest = number
    }
    const word = wordOf(number) % WORDS
    this.#words[word] = this.#words[word]! | (1 << (number % 32))
  }

  /** Bitmap of the 32 preceding numbers, which must be within the window. The highest bit is `number - 1`. */
  before(number: number): number {
    const first = number - 32
    if (first <= -32) return 0
    const word = wordOf(first)
    const shift = first - word * 32
    const low = word < 0 ? 0 : this.#words[word % WORDS]! >>> shift
    const high = shift === 0 ? 0 : this.#words[(word + 1) % WORDS]! << (32 - shift)
    return (low | high) >>> 0
  }
}

function wordOf(number: number): number {
  return Math.floor(number / 32)
}
