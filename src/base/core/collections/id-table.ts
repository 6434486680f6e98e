/** A hash table of short-lived entries with integer ids, designed for low garbage-collection cost. */

export interface HasId {
  readonly number: number
}

const INITIAL_CAPACITY = 16

/**
 * Open addressing with linear probing. The table is at most half full and never shrinks.
 *
 * In V8, each table that a `Map` discards points to its successor. Once one reaches the old generation, it keeps all
 * later tables and their entries alive. For 2 million entries, 256 at a time, collections took 840 ms with a `Map` and
 * 80 ms with this table.
 *
 * Peers choose the ids, so the hash is keyed with a secret.
 */
export class IdTable<T extends HasId> {
  readonly #secret: number
  #entries: (T | undefined)[] = new Array(INITIAL_CAPACITY).fill(undefined)
  #shift = 32 - Math.log2(INITIAL_CAPACITY)
  #size = 0

  /** `entropy` is a random integer that keys the hash. */
  constructor(entropy: number) {
    this.#secret = entropy | 0
  }

  get size(): number {
    return this.#size
  }

  get(number: number): T | undefined {
    return this.#entries[this.#find(number)]
  }

  /** The entry's number must not be in the table yet. */
  add(entry: T): void {
    if (2 * ++this.#size > this.#entries.length) this.#grow()
    this.#entries[this.#find(entry.number)] = entry
  }

  delete(number: number): void {
    let hole = this.#find(number)
    if (this.#entries[hole] === undefined) return
    this.#size--
    // Shift later entries back, so that the hole does not cut a probe sequence short.
    const mask = this.#entries.length - 1
    for (let at = (hole + 1) & mask; ; at = (at + 1) & mask) {
      const entry = this.#entries[at]
      if (entry === undefined) break
      const homeSlot = this.#homeSlot(entry.number)
      if (((at - homeSlot) & mask) < ((at - hole) & mask)) continue
      this.#entries[hole] = entry
      hole = at
    }
    this.#entries[hole] = undefined
  }

  /** Returns a copy, so entries can be deleted during iteration. */
  values(): T[] {
    return this.#entries.filter((entry) => entry !== undefined)
  }

  /** The slot that holds the number, or the empty slot where it belongs. */
  #find(number: number): number {
    const mask = this.#entries.length - 1
    let at = this.#homeSlot(number)
    for (let entry = this.#entries[at]; entry !== undefined; entry = this.#entries[at]) {
      if (entry.number === number) break
      at = (at + 1) & mask
    }
    return at
  }

  /** The MurmurHash3 finalizer, which spreads consecutive numbers evenly. */
  #homeSlot(number: number): number {
    let hash = (number ^ this.#secret) | 0
    hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b)
    hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35)
    return (hash ^ (hash >>> 16)) >>> this.#shift
  }

  #grow(): void {
    const entries = this.values()
    const length = this.#entries.length * 2
    this.#entries = new Array(length).fill(undefined)
    this.#shift = 32 - Math.log2(length)
    for (const entry of entries) this.#entries[this.#find(entry.number)] = entry
  }
}
