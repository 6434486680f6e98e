/** Holds publications on a node that has not joined the mesh, and therefore does not know its subscribers. */

import type { Publication } from '../common/publication.ts'
import type { PubSubComponents } from '../common/types.ts'

/** It outlasts a seed's wait for its former peers, and is below the default timeout of a publication with `waitFor`. */
const FIRST_JOIN_MS = 4_750

interface Components extends Pick<PubSubComponents, 'membership'> {
  /** Publications may no longer have to wait. */
  released(): void
}

/**
 * At-most-once publications share one wait for the first join, and one after each sleep. An acknowledged publication
 * waits for its own timeout.
 */
export class JoinHold {
  /** The number of buffered publications that found the node unjoined. The publisher counts them. */
  waiting = 0
  readonly #c: Components
  #hasWaited: boolean
  #isWatching = false

  constructor(components: Components) {
    this.#c = components
    const joined = components.membership.whenJoined({ timeout: Number.POSITIVE_INFINITY })
    this.#hasWaited = joined === undefined
    joined?.then(
      () => this.#release(),
      () => {}
    )
  }

  holds({ awaitsJoin }: Publication): boolean {
    if (awaitsJoin === undefined || awaitsJoin === 'over' || this.#c.membership.isJoined) return false
    if (awaitsJoin === 'first' && this.#hasWaited && !this.#c.membership.isWaking) return false
    this.#watch()
    return true
  }

  /** Membership dials faster during a bounded wait. Publications that are still held afterwards begin the next one. */
  #watch(): void {
    if (this.#isWatching) return
    this.#isWatching = true
    const ended = (): void => {
      this.#isWatching = false
      this.#release()
    }
    this.#c.membership.whenJoined({ timeout: FIRST_JOIN_MS })!.then(ended, ended)
  }

  #release(): void {
    this.#hasWaited = true
    this.#c.released()
  }
}
