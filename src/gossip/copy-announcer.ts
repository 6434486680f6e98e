/** Announces the stored copy of a gossip map with its progress. */

import { ENTRY_PREFIX } from '../../protocols/gossip/constants.ts'
import type { StoredCopies } from '../membership/stored-copies.ts'
import type { SharedMap } from './shared-map.ts'

/**
 * A node that returns with an older copy compares its progress with that of the holder that left last. Announcing each
 * change would make every write a change of the membership view. It is enough for the announced progress to exceed that
 * of the copies that have left. So the only remaining holder announces until it has passed them, and any holder
 * announces when it hands the map over.
 */
export class CopyAnnouncer {
  readonly #map: SharedMap
  readonly #copies: StoredCopies
  /** The replica's count of changes at the last announcement. */
  #announced: number | undefined
  /** The highest count that a copy which has left may have reached. */
  #departed = 0

  constructor(map: SharedMap, copies: StoredCopies) {
    this.#map = map
    this.#copies = copies
  }

  /** Call it when another node that stores the map has left or failed. */
  holderDeparted(): void {
    this.#departed = this.#map.state.context.changes
  }

  announce(isEnding = false): void {
    const { id, isStored, replica, state } = this.#map
    const { changes } = state.context
    // Writes that were made before the replica was ready are no copy of the map.
    if (!isStored || !replica.isReady || changes === this.#announced) return
    const item = ENTRY_PREFIX + id
    if (this.#announced === undefined) this.#departed = changes
    else if (!isEnding && (this.#announced > this.#departed || this.#copies.isKeptElsewhere(item))) return
    this.#announced = changes
    this.#copies.holdAt(item, state.progress())
  }
}
