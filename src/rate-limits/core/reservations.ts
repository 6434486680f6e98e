/** Tracks the shares of a rate limit that stay unused because failed participants may still be using them. */

import { MAX_RESERVED, MAX_WITHHELD_MS } from '../../../protocols/rate-limits/constants.ts'
import type { Reservation } from '../../../protocols/rate-limits/messages.ts'

export type Withheld = Reservation[number]

/** An item counts as 98 bytes, and a membership entry has at most 16 KiB. */
const MAX_LISTED = 150
/** The `node` of the item that stands for the failed participants beyond that number. */
const UNLISTED = 0

/**
 * The failed participants that this node knows from other nodes or from its disk. Each participant announces the shares
 * that it withholds, and later ones inherit them, so a deployment does not free a share.
 */
export class Reservations {
  readonly #wallTime: () => number
  #inherited = new Map<number, Withheld>()

  constructor(wallTime: () => number) {
    this.#wallTime = wallTime
  }

  get(node: number): Withheld | undefined {
    return this.#inherited.get(node)
  }

  /** Adopts the announced shares, and drops those that have expired or that `isFree` names. */
  inherit(announced: Reservation, isFree: (withheld: Withheld) => boolean = () => false): void {
    const now = this.#wallTime()
    // The margin allows for skew, and keeps a wrong clock from making a reservation permanent.
    const holds = (one: Withheld): boolean => one.until > now && one.until <= now + 2 * MAX_WITHHELD_MS && !isFree(one)
    this.#inherited = byNode([...this.#inherited.values(), ...announced].filter(holds))
  }

  /** The ms until the next inherited share is free. */
  get timeLeft(): number {
    return Math.min(...this.#inherited.values().map(({ until }) => until)) - this.#wallTime()
  }

  /**
   * These shares and the inherited ones. If there are too many, one item replaces those that end first. It claims the whole
   * limit, because the nodes could not agree on a sum without knowing which failures it includes.
   */
  with(own: Reservation): Reservation {
    const all = [...byNode([...own, ...this.#inherited.values()]).values()].sort((a, b) => a.until - b.until)
    if (all.length <= MAX_LISTED) return all
    const listed = all.filter(({ node }) => node !== UNLISTED).slice(1 - MAX_LISTED)
    const rest = all.filter((one) => !listed.includes(one))
    const left = Math.min(...rest.map(({ left }) => left))
    return [{ node: UNLISTED, mark: 0, share: 1, left, until: rest.at(-1)!.until }, ...listed]
  }
}

/** Nodes that saw one failure with different views may disagree on the share. The largest is safe. */
function byNode(shares: Reservation): Map<number, Withheld> {
  const all = new Map<number, Withheld>()
  for (const one of shares) if (one.share > (all.get(one.node)?.share ?? 0)) all.set(one.node, one)
  return all
}

/**
 * The fraction of the limit that the live nodes may use. Repeated failures could reserve everything, so they keep
 * `1 - MAX_RESERVED`, but no more than was left at any of those failures. The failed nodes withhold that much in turn if
 * they are only cut off. Nodes that join later therefore never raise the share of the smaller side of a partition.
 */
export function usableShare(reservation: Reservation): number {
  const floor = Math.min(1 - MAX_RESERVED, ...reservation.map(({ left }) => left))
  return Math.max(floor, 1 - reservation.reduce((sum, { share }) => sum + share, 0))
}
