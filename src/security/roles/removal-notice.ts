/** Ends the calls of a node that has been told that its certificate is revoked. */

import type { Clock, Host } from '../../base/ports.ts'
import type { Links } from '../../links/types.ts'

const VALID_MS = 10_000

/**
 * A revoked node loses its relays too, so the peers behind them cannot refuse it, and its calls to them would wait for
 * the whole resume timeout. A verdict is unsigned, so it counts only briefly, and only while no peer admits the node.
 */
export class RemovalNotice {
  readonly #components: { host: Host; clock: Clock; links: Links }
  #until = Number.NEGATIVE_INFINITY

  constructor(components: { host: Host; clock: Clock; links: Links }) {
    this.#components = components
  }

  /** Call it when a certified peer has refused this node as revoked. */
  received(): void {
    this.#until = this.#components.clock.monotonic() + VALID_MS
  }

  tick(): void {
    const { host, clock, links } = this.#components
    if (clock.monotonic() > this.#until || host.connected().length > 0) return
    for (const peer of links.reconnections?.peers() ?? []) links.reconnections!.gone(peer, 'refused')
  }
}
