/** Rate-limited background search for overlay paths to peers that cannot be dialled. */

import type { Host } from '../../base/ports.ts'
import type { DetourConnector } from './detour.ts'

/** Minimum time between searches for one peer. Most unreachable peers are simply down. */
const SEARCH_INTERVAL_MS = 30_000
const MAX_RECENT_PEERS = 256
/** Kept low because each search queries dozens of peers, and a mass failure makes many peers unreachable at once. */
const MAX_SEARCHES = 2

/** The failed dial does not wait for the search. Its retry finds the connection open. */
export class DetourSearch {
  readonly #connector: DetourConnector
  /** Limit in ms for the search and the handshake together. */
  readonly #timeout: number
  readonly #interval: number
  /** When each peer may be searched for again, in monotonic ms, earliest first. */
  readonly #recent = new Map<string, number>()
  #searches = 0

  constructor(connector: DetourConnector, timeout: number, interval: number = SEARCH_INTERVAL_MS) {
    this.#interval = interval
    this.#connector = connector
    this.#timeout = timeout
  }

  begin(peer: string, detour: NonNullable<Host['detour']>): void {
    const now = performance.now()
    for (const [other, until] of this.#recent) {
      if (until > now) break
      this.#recent.delete(other)
    }
    if (this.#recent.has(peer) || this.#recent.size >= MAX_RECENT_PEERS || this.#searches >= MAX_SEARCHES) return
    this.#recent.set(peer, now + this.#interval)
    this.#searches++
    const signal = AbortSignal.timeout(this.#timeout)
    detour(peer, { signal })
      .then((channel) => this.#connector.connect(channel, peer, signal))
      .catch(() => {})
      .finally(() => this.#searches--)
  }
}
