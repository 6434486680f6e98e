import type { Random } from '../../../base/core/machine.ts'

/**
 * A small insertion-ordered set of peers with random sampling. For a few dozen peers, an array is as fast as a hash
 * table.
 */
export class Sample {
  readonly #random: Random
  readonly #peers: string[] = []

  constructor(random: Random) {
    this.#random = random
  }

  get size(): number {
    return this.#peers.length
  }

  has(peer: string): boolean {
    return this.#peers.includes(peer)
  }

  add(peer: string): void {
    if (!this.has(peer)) this.#peers.push(peer)
  }

  delete(peer: string): boolean {
    const at = this.#peers.indexOf(peer)
    if (at === -1) return false
    this.#peers.splice(at, 1)
    return true
  }

  /** The oldest and the newest. */
  get ends(): [string, string] {
    return [this.#peers[0]!, this.#peers.at(-1)!]
  }

  /** A random peer that is not excluded. */
  pick(...excluded: readonly (string | undefined)[]): string | undefined {
    const pool = excluded.length === 0 ? this.#peers : this.#peers.filter((peer) => !excluded.includes(peer))
    return pool[Math.floor(this.#random() * pool.length)]
  }

  /** Up to `count` distinct random peers. */
  draw(count: number, excluded?: string): string[] {
    const pool = this.#peers.filter((peer) => peer !== excluded)
    const drawn: string[] = []
    while (drawn.length < count && pool.length > 0) {
      const at = Math.floor(this.#random() * pool.length)
      drawn.push(pool[at]!)
      pool[at] = pool.at(-1)!
      pool.pop()
    }
    return drawn
  }

  [Symbol.iterator](): IterableIterator<string> {
    return this.#peers[Symbol.iterator]()
  }
}
