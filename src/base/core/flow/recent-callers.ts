/** Tells light callers from heavy ones by their recent arrivals. */

import { RESERVE, Shares } from './fair-share.ts'

/** At this many arrivals all counts are halved, which also bounds the number of callers. */
const MAX_ARRIVALS = 16_384

/**
 * A node is light if it has sent at most `RESERVE` of the average node's items, and likewise a caller within its node.
 * Light callers therefore never account for most of the load.
 */
export class RecentCallers {
  readonly #nodes = new Map<string, Shares>()
  #total = 0

  /** Counts an arrival, and returns whether its caller or its node is light. */
  arrived(peer: string, caller: string): boolean {
    if (this.#total >= MAX_ARRIVALS) this.#halve()
    let node = this.#nodes.get(peer)
    if (node === undefined) this.#nodes.set(peer, (node = new Shares()))
    node.add(caller, 1)
    this.#total++
    return (
      node.total * this.#nodes.size <= RESERVE * this.#total ||
      node.of(caller) * node.byOwner.size <= RESERVE * node.total
    )
  }

  #halve(): void {
    this.#total = 0
    for (const [peer, node] of this.#nodes) {
      for (const [caller, count] of node.byOwner) node.add(caller, -Math.ceil(count / 2))
      if (node.total === 0) this.#nodes.delete(peer)
      this.#total += node.total
    }
  }
}
