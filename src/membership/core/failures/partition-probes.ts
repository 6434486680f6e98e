/** Lets the small side of a partition find out, in a sparse overlay, that the distant members are out of reach too. */

import { pick } from '../../../base/core/pick.ts'
import { pingInterval } from '../liveness.ts'
import type { MembershipView } from '../view/view.ts'

/** The deaths that may have cut a node off: this node if they were its contacts, and otherwise another. */
export const LOST_CONTACTS = 3
const MAX_PROBES = 32

/**
 * A few nodes that are cut off together notice only the deaths of their neighbours. At the usual rate of probes they
 * would list the other members for many minutes, and bring back those that have left meanwhile.
 *
 * A node that has lost several contacts therefore probes one member at once. While every probe fails, it probes many.
 */
export class PartitionProbes {
  readonly #view: MembershipView
  /** The members that are being dialled. */
  readonly inFlight = new Set<string>()
  #haveAllFailed = false
  /** Steady ms. */
  #dueAt = 0

  constructor(view: MembershipView) {
    this.#view = view
  }

  /** Returns the members to dial now. */
  due(formerContacts: { has(peer: string): boolean }): string[] {
    const { sparse, steady, known, contacts, options, random } = this.#view
    if (!sparse || steady < this.#dueAt || this.inFlight.size > 0) return []
    this.#dueAt = steady + pingInterval(this.#view)
    const { dead } = this.#view
    const lost = this.#haveAllFailed ? dead : dead.filter(({ peer }) => formerContacts.has(peer))
    const count = this.#haveAllFailed ? MAX_PROBES : 1
    // `Isolation` deals with a node that has no contact at all.
    this.#haveAllFailed = lost.length >= LOST_CONTACTS && contacts.size > 0
    if (!this.#haveAllFailed) return []
    const others = [...known.values()].filter((one) => one.state === 'alive' && !one.watched && !contacts.has(one.peer))
    this.#haveAllFailed = others.length > 0
    this.#dueAt = steady + options.bootstrapInterval
    for (const { peer } of pick(others, count, random)) this.inFlight.add(peer)
    return [...this.inFlight]
  }

  dialled(peer: string, isReached: boolean): void {
    if (this.inFlight.delete(peer) && isReached) this.#haveAllFailed = false
  }
}
