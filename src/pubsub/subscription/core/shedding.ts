/** Load shedding for an at-least-once subscription that is no longer being read. */

/** The number of messages shed from one publisher. It keeps growing until the gap is reported. */
export interface Shed {
  messages: number
}

export class ShedCounts {
  readonly #counts = new Map<string, Shed>()

  get isEmpty(): boolean {
    return this.#counts.size === 0
  }

  /** Counts a message. Returns the counter only for a publisher's first, so that one gap notice covers them all. */
  add(publisher: string): Shed | undefined {
    const known = this.#counts.get(publisher)
    if (known !== undefined) {
      known.messages++
      return undefined
    }
    const shed = { messages: 1 }
    this.#counts.set(publisher, shed)
    return shed
  }

  delete(publisher: string): void {
    this.#counts.delete(publisher)
  }
}

/**
 * Publishers wait for a slow subscription as long as it makes progress. If it settles nothing between two backpressure
 * timeouts, it sheds its overflow so that it cannot block other subscriptions forever.
 */
export class SheddingPolicy {
  #settled = 0
  /** The value of `#settled` at the previous timeout. */
  #before = 0
  /** Defined only while shedding. */
  #shed: ShedCounts | undefined

  get active(): boolean {
    return this.#shed !== undefined
  }

  /** Once a gap has begun, it must last until `end`, because one notice covers it. */
  get hasDropped(): boolean {
    return this.#shed?.isEmpty === false
  }

  settled(): void {
    this.#settled++
  }

  /** Handles a backpressure timeout. Returns whether shedding starts. */
  overrun(): boolean {
    const before = this.#before
    this.#before = this.#settled
    if (before !== this.#settled) return false
    this.#shed = new ShedCounts()
    return true
  }

  /** See `ShedCounts.add`. */
  drop(publisher: string): Shed | undefined {
    return this.#shed?.add(publisher)
  }

  /** Stops shedding once the queue has capacity again. */
  end(): void {
    this.#shed = undefined
  }
}
