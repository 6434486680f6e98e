/** Remembers which members recently left the view. */

import { BoundedMap, MAX_TRACKED_PEERS } from '../base/core/collections/bounded-map.ts'
import type { Clock } from '../base/ports.ts'
import type { Membership } from './types.ts'

const MAX_DEPARTURES = MAX_TRACKED_PEERS

/** Holds the latest departures. A member that returns is forgotten. */
export class Departures {
  readonly #membership: Membership
  readonly #leftAt = new BoundedMap<string, number>(MAX_DEPARTURES)

  constructor(membership: Membership, clock: Clock) {
    this.#membership = membership
    membership.subscribe((event) => {
      if (event.kind === 'member-down') this.#leftAt.touch(event.member.record.peer, Math.floor(clock.now()))
      else if (event.kind === 'member-up') this.#leftAt.delete(event.member.record.peer)
    })
  }

  /** Also true for a peer that was never in the view. */
  isAbsent(peer: string): boolean {
    return peer !== this.#membership.self.peer && this.#membership.member(peer) === undefined
  }

  /** The peers that left after `time`, in wall-clock ms. */
  after(time: number): string[] {
    return [...this.#leftAt].flatMap(([peer, leftAt]) => (leftAt > time ? [peer] : []))
  }
}
