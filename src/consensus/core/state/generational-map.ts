import { listOf, malformed, textOf } from './validation.ts'

/**
 * Bounded map with two generations. It keeps at least the latest generation's worth of entries and at most twice that.
 * Dropping a whole generation avoids the cost of single deletions (see `IdTable`).
 */
export class GenerationalMap {
  readonly #generationSize: number
  #younger = new Map<string, number>()
  #older = new Map<string, number>()

  constructor(generationSize: number) {
    this.#generationSize = generationSize
  }

  get size(): number {
    return this.#younger.size + this.#older.size
  }

  get(name: string): number | undefined {
    return this.#younger.get(name) ?? this.#older.get(name)
  }

  /** The name must be absent. */
  add(name: string, number: number): void {
    if (this.#younger.size === this.#generationSize) {
      this.#older = this.#younger
      this.#younger = new Map()
    }
    this.#younger.set(name, number)
  }

  toData(): [older: unknown[], younger: unknown[]] {
    return [[...this.#older].flat(), [...this.#younger].flat()]
  }

  restore(data: unknown): void {
    const [older, younger] = listOf(data, 'the generations')
    this.#older = this.#read(older)
    this.#younger = this.#read(younger)
  }

  #read(data: unknown): Map<string, number> {
    const flat = listOf(data, 'a generation')
    const names = new Map<string, number>()
    for (let i = 0; i < flat.length; i += 2) {
      const number = flat[i + 1]
      if (typeof number !== 'number') throw malformed('a name without a number')
      names.set(textOf(flat[i], 'a name'), number)
    }
    if (names.size > this.#generationSize) throw malformed('a generation exceeds its size limit')
    return names
  }
}
