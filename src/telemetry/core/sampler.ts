import type { Random } from '../../base/core/machine.ts'

const WORD = 2 ** 32

/**
 * Head sampler compatible with OpenTelemetry's TraceIdRatioBased: a trace is sampled if the XOR of its id's four 32-bit
 * words is below a bound. The XOR is drawn first, so ids are generated only for sampled traces.
 */
export class Sampler {
  readonly #bound: number
  readonly #random: Random
  #sum = 0

  /** `ratio` is between 0 and 1. */
  constructor(ratio: number, random: Random) {
    this.#bound = ratio === 1 ? WORD : Math.floor(ratio * (WORD - 1))
    this.#random = random
  }

  /** Decides whether to sample a new trace. */
  samples(): boolean {
    this.#sum = this.#random() * WORD
    return this.#sum < this.#bound
  }

  /** Generates a 32-digit hex id that is consistent with the last `samples` decision. */
  traceId(): string {
    const words = [this.#word(), this.#word(), this.#word()]
    const last = words.reduce((sum, word) => sum ^ word, Math.floor(this.#sum))
    return [...words, last].map(digitsOf).join('')
  }

  /** Generates a 16-digit hex id. */
  spanId(): string {
    return digitsOf(this.#word()) + digitsOf(this.#word())
  }

  /** Odd, so that no id is all zero. */
  #word(): number {
    return Math.floor(this.#random() * WORD) | 1
  }
}

function digitsOf(word: number): string {
  return (word >>> 0).toString(16).padStart(8, '0')
}
