import { COMPACT_FEATURE } from '../../../protocols/publish-subscribe/constants.ts'
import type { Membership } from '../../membership/types.ts'

/**
 * Negotiates compact batches for broadcast. A packet reaches every node on its channel as it was signed, so it may be
 * compact only if the view is complete and every member has announced that it reads such batches.
 */
export class CompactSupport {
  readonly #membership: Membership
  /** Undefined after the view has changed. */
  #allAnnounced: boolean | undefined
  readonly stop: () => void

  constructor(membership: Membership) {
    this.#membership = membership
    membership.set(COMPACT_FEATURE, true)
    this.stop = membership.subscribe((event) => {
      if (event.kind !== 'entry' || event.entry.key === COMPACT_FEATURE) this.#allAnnounced = undefined
    })
  }

  get universal(): boolean {
    if (this.#membership.partial) return false
    return (this.#allAnnounced ??= [...this.#membership.members()].every(({ entries }) => entries.has(COMPACT_FEATURE)))
  }
}
