/** Places among the neighbours that are kept: for who was asked, and for who is to be inherited. Times are monotonic ms. */
export class Reservations {
  readonly #timeout: number
  /** Whom we asked, and when each is given up. */
  readonly #asked = new Map<string, number>()
  /** When each that is to be inherited is given up, the earliest first. */
  readonly #inherited: number[] = []

  /** `timeout`: ms for which a place is kept. */
  constructor(timeout: number) {
    this.#timeout = timeout
  }

  /** Places that are kept. */
  get size(): number {
    return this.#asked.size + this.#inherited.length
  }

  /** Whose answers are awaited. */
  get asked(): ReadonlyMap<string, number> {
    return this.#asked
  }

  ask(peer: string, now: number): void {
    this.#asked.set(peer, now + this.#timeout)
  }

  /** Returns false for who was not asked. */
  release(peer: string): boolean {
    return this.#asked.delete(peer)
  }

  inherit(now: number): void {
    this.#inherited.push(now + this.#timeout)
  }

  /** One of them has come, whoever it is. */
  inherited(): void {
    this.#inherited.shift()
  }

  expire(now: number): void {
    for (const [peer, until] of this.#asked) if (until <= now) this.#asked.delete(peer)
    while (this.#inherited.length > 0 && this.#inherited[0]! <= now) this.#inherited.shift()
  }
}
