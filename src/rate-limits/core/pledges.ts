/**
 * The shares of a distributed limit that are currently pledged to this node. Pledges are exclusive, so the shares of
 * all owners never exceed the total, however the mesh is partitioned.
 */
export class Pledges {
  readonly #pledges = new Map<string, { sharers: number; until: number }>()
  #share = 0
  #next = Number.POSITIVE_INFINITY

  /** The sum of the shares, from 0 to 1. */
  get share(): number {
    return this.#share
  }

  /** The earliest expiry, or Infinity. */
  get next(): number {
    return this.#next
  }

  /** Records a pledge of `1 / sharers` that expires at `until`. */
  set(peer: string, sharers: number, until: number): void {
    this.#pledges.set(peer, { sharers, until })
    this.#sum()
  }

  delete(peer: string): void {
    if (this.#pledges.delete(peer)) this.#sum()
  }

  /** Removes expired pledges. */
  lapse(now: number): void {
    for (const [peer, { until }] of this.#pledges) if (until <= now) this.#pledges.delete(peer)
    this.#sum()
  }

  /** Recomputes from scratch, so that rounding errors do not accumulate. */
  #sum(): void {
    let share = 0
    let next = Number.POSITIVE_INFINITY
    for (const { sharers, until } of this.#pledges.values()) {
      share += 1 / sharers
      next = Math.min(next, until)
    }
    // The sum of n shares of 1/n can fall just short of 1.
    this.#share = share > 1 - 1e-9 ? 1 : share
    this.#next = next
  }
}
