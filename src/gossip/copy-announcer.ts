/** Announces the stored copy of a gossip map with its summary. */

import { ENTRY_PREFIX } from '../../protocols/gossip/constants.ts'
import type { CopySummary } from '../../protocols/overlay/messages.ts'
import { compareSummaries } from '../../protocols/overlay/stored-copies.ts'
import type { StoredCopies } from '../membership/stored-copies.ts'
import type { SavedCopy, SharedMap } from './shared-map.ts'

/**
 * The members must know the newest stored copy, in case all holders fail. Each announcement changes the membership
 * view, so a holder announces at most once a round, and not while another holder keeps announcing larger copies. A stored
 * change is therefore known within two rounds, and an idle map causes no traffic.
 */
export class CopyAnnouncer {
  readonly #map: SharedMap
  readonly #copies: StoredCopies
  #announced: CopySummary | undefined
  /** The largest copy that another member had announced at the previous round. */
  #others: CopySummary | undefined
  /** The copy that waits for a peer's confirmation. It is kept, because the latest copy of a busy map is never confirmed. */
  #unconfirmed: SavedCopy | undefined

  constructor(map: SharedMap, copies: StoredCopies) {
    this.#map = map
    this.#copies = copies
  }

  /**
   * If this node failed after announcing a change that the running replicas lack, no new replica could become ready. So
   * the caller asks for a confirmation while there are such replicas.
   */
  round(needsConfirmation: boolean): void {
    if (needsConfirmation) {
      this.#unconfirmed ??= this.#map.saved
      this.confirmed()
    } else this.#consider(this.#map.saved)
  }

  /** Call it when a peer has confirmed a version. */
  confirmed(): void {
    const copy = this.#unconfirmed
    if (copy !== undefined && copy.version <= this.#map.replica.confirmed) this.#consider(copy)
  }

  #consider(copy: SavedCopy | undefined): void {
    this.#unconfirmed = undefined
    if (copy === undefined || !isLarger(copy.summary, this.#announced)) return
    const others = this.#copies.largestLive(ENTRY_PREFIX + this.#map.id)
    const isDue = isLarger(copy.summary, others) && !isLarger(others, this.#others)
    this.#others = others
    if (isDue || this.#announced === undefined) this.#hold(copy.summary)
  }

  /** The first announcement is always due, because it tells the members that this node stores the map. */
  announce(isDue: boolean): void {
    const summary = this.#map.saved?.summary
    if (isLarger(summary, this.#announced) && (isDue || this.#announced === undefined)) this.#hold(summary!)
  }

  #hold(summary: CopySummary): void {
    this.#announced = summary
    this.#copies.holdAt(ENTRY_PREFIX + this.#map.id, summary)
  }
}

function isLarger(a: CopySummary | undefined, b: CopySummary | undefined): boolean {
  return compareSummaries(a, b) > 0
}
