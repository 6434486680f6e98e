import type { Random } from '../../base/core/machine.ts'

const WORD = 2 ** 32

/**
 * Decides where a trace begins whether it is sampled, as OpenTelemetry's TraceIdRatioBased does: by whether the four 32-bit words of
 * its id, each added to the others without carry, are below a bound. What is not sampled needs no id of its own, so the sum is drawn
 * first, and an id that has it is made only for a trace that is. Anybody who samples by the same rule and no less decides the same.
 */
export class Sampler {
  readonly #bound: number
  readonly #random: Random
  #sum = 0

  /** `ratio`: of traces, from 0 to 1. */
  constructor(ratio: number, random: Random) {
    this.#bound = ratio === 1 ? WORD : Math.floor(ratio * (WORD - 1))
    this.#random = random
  }

  /** Whether the trace that begins now is sampled. */
  samples(): boolean {
    this.#sum = this.#random() * WORD
    return this.#sum < this.#bound
  }

  /** 32 hexadecimal digits: the id of the trace that `samples` has just let in. */
  traceId(): string {
    const words = [this.#word(), this.#word(), this.#word()]
    const last = words.reduce((sum, word) => sum ^ word, Math.floor(this.#sum))
    return [...words, last].map(digitsOf).join('')
  }

  /** 16 of them: the id of a span. */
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
