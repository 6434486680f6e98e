/** Words of 32 numbers. One of them is being filled, so that the others are remembered whole. */
const WORDS = 64

/** Numbers before the highest of which it is known whether they came: what is older counts as seen. */
export const WINDOW_SIZE = (WORDS - 1) * 32

/**
 * Which numbers have come, as IPsec's replay protection keeps it without shifting (RFC 6479): a ring of words, of which
 * those that a higher number passes are cleared. For what came once, and what may only count once.
 */
export class PacketWindow {
  /** -1: none has come. */
  highest = -1
  readonly #words = new Uint32Array(WORDS)

  /** True for a number that came, and for one of which nobody knows any more. */
  has(number: number): boolean {
    if (number > this.highest) return false
    if (this.highest - number >= WINDOW_SIZE) return true
    return (this.#words[wordOf(number) % WORDS]! & (1 << (number % 32))) !== 0
  }

  /** `has` says no of it. */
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

  /** Of the 32 numbers before this one, which are remembered, those that came: the highest bit is the highest number. */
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
