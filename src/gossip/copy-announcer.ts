/** Announces the stored copy of a gossip map with its progress. */

import { ENTRY_PREFIX } from '../../protocols/gossip/constants.ts'
import type { StoredCopies } from '../membership/stored-copies.ts'
import type { SharedMap } from './shared-map.ts'

/**
 * The members must know the highest stored progress, in case all holders fail. Each announcement changes the membership
 * view, so a holder announces at most once a round, and not while another holder keeps that number rising. A stored
 * change is therefore known within two rounds, and an idle map causes no traffic.
 */
export class CopyAnnouncer {
  readonly #map: SharedMap
  readonly #copies: StoredCopies
  #announced = 0
  /** The highest progress that another member had announced at the previous round. */
  #others = 0

  constructor(map: SharedMap, copies: StoredCopies) {
    this.#map = map
    this.#copies = copies
  }

  round(): void {
    const { id, savedProgress } = this.#map
    if (savedProgress <= this.#announced) return
    const others = this.#copies.liveProgress(ENTRY_PREFIX + id)
    this.announce(others < savedProgress && others <= this.#others)
    this.#others = others
  }

  /** The first announcement is always due, because it tells the members that this node stores the map. */
  announce(isDue: boolean): void {
    const { id, savedProgress } = this.#map
    if (savedProgress <= this.#announced || (!isDue && this.#announced > 0)) return
    this.#announced = savedProgress
    this.#copies.holdAt(ENTRY_PREFIX + id, savedProgress)
  }
}
