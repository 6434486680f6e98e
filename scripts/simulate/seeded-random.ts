import { seededRng } from '../../src/testing/random.ts'

/** Seeded random choices for scenarios. */
export class SeededRandom {
  readonly #random: () => number

  constructor(seed: string) {
    this.#random = seededRng(seed).random
  }

  /** True with probability `p`. */
  happens(p: number): boolean {
    return this.#random() < p
  }

  /** Uniform in [least, most). */
  between(least: number, most: number): number {
    return least + this.#random() * (most - least)
  }

  /** Log-uniform in [least, most), so that each order of magnitude is equally likely. */
  magnitude(least: number, most: number): number {
    return least * (most / least) ** this.#random()
  }

  /** A whole number from 0 to `bound` − 1. */
  below(bound: number): number {
    return Math.floor(this.#random() * bound)
  }

  pick<T>(items: readonly T[]): T {
    return items[this.below(items.length)]!
  }

  /** Returns a shuffled copy. */
  shuffled<T>(items: readonly T[]): T[] {
    return items
      .map((item) => ({ item, at: this.#random() }))
      .sort((a, b) => a.at - b.at)
      .map(({ item }) => item)
  }
}
