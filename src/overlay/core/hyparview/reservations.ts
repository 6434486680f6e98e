/** Active-view slots reserved for outstanding neighbour requests and expected handovers. Times are monotonic ms. */
export class Reservations {
  readonly #timeout: number
  /** The deadline of each outstanding request, by peer. */
  readonly #asked = new Map<string, number>()
  /** The deadlines of expected handovers, earliest first. */
  readonly #inherited: number[] = []

  /** `timeout` is a reservation's lifetime in ms. */
  constructor(timeout: number) {
    this.#timeout = timeout
  }

  get size(): number {
    return this.#asked.size + this.#inherited.length
  }

  get asked(): ReadonlyMap<string, number> {
    return this.#asked
  }

  ask(peer: string, now: number): void {
    this.#asked.set(peer, now + this.#timeout)
  }

  /** Returns false if the peer had no reservation. */
  release(peer: string): boolean {
    return this.#asked.delete(peer)
  }

  inherit(now: number): void {
    this.#inherited.push(now + this.#timeout)
  }

  /** Consumes the oldest handover reservation, whichever peer has arrived. */
  inherited(): void {
    this.#inherited.shift()
  }

  expire(now: number): void {
    for (const [peer, until] of this.#asked) if (until <= now) this.#asked.delete(peer)
    while (this.#inherited.length > 0 && this.#inherited[0]! <= now) this.#inherited.shift()
  }
}
