/** Decides which rows of the job table one client may read and control. */

import type { Actor } from '../../../protocols/replicated-jobs/messages.ts'
import { type JobOrigin, type MayRead, READS_ALL } from '../access.ts'
import { NONE } from '../core/rows.ts'
import type { Term } from './term.ts'

/** The rights over a job extend to its descendants. An instance is valid for one call, and reports no denial. */
export class JobRights {
  readonly #components: Term
  readonly #mayRead: MayRead
  readonly #awaiter: string | undefined

  /** A call that `awaits` a job is also open to the hosts of its parent's agent, which run the parent's next attempt. */
  constructor(components: Term, peer: string, call: Actor & { turnsOf?: string | undefined }, awaits = false) {
    const { access } = (this.#components = components)
    const mayRead = access.reader(peer, call)
    this.#mayRead = call.turnsOf === undefined ? mayRead : access.turnReader(mayRead, call.turnsOf)
    this.#awaiter = awaits && call.caller === undefined ? peer : undefined
  }

  get allowsAll(): boolean {
    return this.#mayRead === READS_ALL
  }

  /** Judges by the owners alone, which needs no page. */
  mayAllow(row: number): boolean {
    const { table } = this.#components.state
    for (let at = row; at !== NONE; at = table.family.parentOf(at)) if (this.#mayRead(table.ownerOf(at))) return true
    return this.#hostsParent(row)
  }

  /** The final answer. Only a job's source tells a gateway's job from that of its caller. `known` saves reading it. */
  async allows(row: number, known?: JobOrigin): Promise<boolean> {
    const { state, access } = this.#components
    if (this.allowsAll || !access.hasRules) return this.mayAllow(row)
    for (let at = row; at !== NONE; at = state.table.family.parentOf(at)) {
      const mayRead = (job?: JobOrigin): boolean => this.#mayRead(state.table.ownerOf(at), job)
      if (at === row && known ? mayRead(known) : mayRead() && (await state.readPartly(at, undefined, mayRead)))
        return true
    }
    return this.#hostsParent(row)
  }

  #hostsParent(row: number): boolean {
    const { state, access } = this.#components
    const parent = state.table.family.parentOf(row)
    if (this.#awaiter === undefined || parent === NONE) return false
    return access.isHost(this.#awaiter, state.table.flowOf(parent).agent)
  }
}
