/** Decides what a node that hears from no peer concludes about the members to which it has no connection. */

import { allContactsSilent, STAGE, watch } from '../liveness.ts'
import { GRACE_TIMEOUTS, isSlow } from '../slowness.ts'
import { declareDead, isFirstHand } from '../status.ts'
import type { MembershipView } from '../view/view.ts'

/** If this many punctual contacts fall silent together, the network has failed. Fewer may have failed themselves. */
const PARTITION_CONTACTS = 3

/**
 * An isolated node knows nothing about distant members, so it does not suspect them: each suspicion would reach the
 * whole mesh once a contact answers again. It drops them when the isolation has outlasted a handshake, or after one
 * failure timeout if it is evidently partitioned.
 */
export class Isolation {
  readonly #view: MembershipView
  /** Steady ms. */
  #heardAt = 0
  #tickedAt = 0
  /** The failure timeouts of silence after which all members are dropped. Undefined unless the node is isolated. */
  #limit: number | undefined

  constructor(view: MembershipView) {
    this.#view = view
  }

  get active(): boolean {
    return this.#limit !== undefined
  }

  heard(): void {
    this.#heardAt = this.#view.steady
    this.#limit = undefined
  }

  tick(): void {
    const view = this.#view
    const elapsed = view.steady - this.#tickedAt
    this.#tickedAt = view.steady
    if (!allContactsSilent(view)) {
      this.#limit = undefined
      return
    }
    this.#limit ??= this.#isPartitioned() ? STAGE.suspect + STAGE.longest : GRACE_TIMEOUTS + 1
    const isOver = view.steady - this.#heardAt >= this.#limit * view.options.failureTimeout
    for (const member of view.known.values()) {
      // No refutation can arrive, so the wait for one is paused.
      if (member.suspicion !== undefined && !isFirstHand(view, member)) member.suspicion.since += elapsed
      if (!member.isLive || view.contacts.has(member.peer)) continue
      if (isOver) declareDead(view, member, 'isolated')
      else if (member.lost !== undefined) watch(view, member)
    }
  }

  #isPartitioned(): boolean {
    const view = this.#view
    const punctual = [...view.contacts.values()].filter((contact) => contact.received && !isSlow(view, contact))
    return punctual.length >= PARTITION_CONTACTS
  }
}
