import type { MembershipEvent } from '../../membership/core/types.ts'

/** If a quarter of the nodes go, one record in 65,536 loses all 8 copies. */
const HIGH_SHARE = 0.25

/**
 * Measures how much of the mesh has changed, with the membership view as the sample. A record is lost when the nodes
 * that hold it have gone, and hidden when new nodes are closer to its key.
 */
export class Turnover {
  readonly #changed = new Set<string>()
  readonly #size: number
  readonly #since: number
  #hasEvicted = false

  /** The view has `size` members at the wall-clock time `since`. */
  constructor(size: number, since: number) {
    this.#size = size
    this.#since = since
  }

  /** A full view exchanges members as its connections change. That counts only if the new member has just started. */
  note(event: MembershipEvent): void {
    const { peer, incarnation } = event.member.record
    const isExchange = this.#hasEvicted && incarnation < this.#since
    this.#hasEvicted = event.kind === 'member-down' && event.reason === 'evicted'
    if (event.kind === 'member-down' ? !this.#hasEvicted : event.kind === 'member-up' && !isExchange)
      this.#changed.add(peer)
  }

  get isHigh(): boolean {
    return this.#changed.size > HIGH_SHARE * this.#size
  }
}
