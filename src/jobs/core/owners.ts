/** Numbers the owners or the tenants of jobs, so that a row needs no string. */

interface Owner {
  readonly name: string
  jobs: number
}

/** A reference-counted string table. A number is used again once its owner has no jobs. */
export class Owners {
  readonly #numbers = new Map<string, number>()
  readonly #owners: (Owner | undefined)[] = []
  readonly #free: number[] = []

  nameOf(number: number): string {
    return this.#owners[number]!.name
  }

  numberOf(name: string): number | undefined {
    return this.#numbers.get(name)
  }

  /** Counts one more job of the owner, and returns the owner's number. */
  retain(name: string): number {
    let number = this.#numbers.get(name)
    if (number === undefined) {
      number = this.#free.pop() ?? this.#owners.length
      this.#numbers.set(name, number)
      this.#owners[number] = { name, jobs: 0 }
    }
    this.#owners[number]!.jobs++
    return number
  }

  release(number: number): void {
    const owner = this.#owners[number]!
    if (--owner.jobs > 0) return
    this.#numbers.delete(owner.name)
    this.#owners[number] = undefined
    this.#free.push(number)
  }
}
