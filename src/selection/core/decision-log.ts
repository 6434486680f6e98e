/** A bounded log of transport changes and their reasons, so that `explain` can answer for earlier messages. */

import { BoundedMap } from '../../base/core/collections/bounded-map.ts'
import type { Selection } from './selector.ts'

/** A healthy path has fewer changes than this in an hour. */
const MAX_PER_PEER = 32
/** The least recently changed peer is evicted. Equals the number of sent messages that a node remembers. */
const MAX_PEERS = 1_024

interface Decision {
  readonly at: number
  /** Undefined applies to all traffic. */
  readonly traffic: string | undefined
  /** Undefined marks the end of measurement. */
  readonly selection: Selection | undefined
}

/** Times are wall-clock ms. */
export class DecisionLog {
  /** By peer, the oldest first. */
  readonly #all = new BoundedMap<string, Decision[]>(MAX_PEERS)

  add(peer: string, traffic: string, at: number, selection: Selection): void {
    this.#add(peer, { at, traffic, selection })
  }

  /** Records that the peer's paths are no longer measured. */
  end(peer: string, at: number): void {
    if (this.#all.has(peer)) this.#add(peer, { at, traffic: undefined, selection: undefined })
  }

  /** Whether the choice is unchanged since `time`. */
  holdsSince(peer: string, traffic: string, time: number): boolean {
    return this.#of(peer, traffic).every(({ at }) => at <= time)
  }

  /** The choice in force at `time`, or undefined if the log does not cover it. */
  at(peer: string, traffic: string, time: number): Selection | undefined {
    return this.#of(peer, traffic).findLast(({ at }) => at <= time)?.selection
  }

  #of(peer: string, traffic: string): Decision[] {
    const all = this.#all.get(peer) ?? []
    return all.filter((decision) => decision.traffic === traffic || decision.traffic === undefined)
  }

  #add(peer: string, decision: Decision): void {
    const all = this.#all.get(peer) ?? []
    all.push(decision)
    if (all.length > MAX_PER_PEER) all.shift()
    this.#all.touch(peer, all)
  }
}
