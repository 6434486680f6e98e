/** Flow control for broadcasts, which gossipsub does not provide. */

import type { Ask } from '../../../protocols/publish-subscribe/messages.ts'
import { pick } from '../../base/core/pick.ts'
import type { WayContext } from '../way.ts'

/** The second receiver covers for a lost acknowledgement. */
const SAMPLED = 2

/**
 * Send window. After each quarter of the window, a packet asks two random receivers for an acknowledgement. The first
 * answer, or a timeout, frees those bytes.
 */
export class BroadcastWindow {
  readonly #c: WayContext
  readonly #limit: number
  #outstanding = 0
  #unasked = 0

  constructor(context: WayContext) {
    this.#c = context
    this.#limit = context.limits.windowBytes
  }

  get open(): boolean {
    return this.#outstanding < this.#limit
  }

  /** Charges `bytes` to the window. Returns an acknowledgement request when one is due. */
  spend(bytes: number, peers: readonly string[]): Ask | undefined {
    if (peers.length === 0) return undefined
    this.#outstanding += bytes
    this.#unasked += bytes
    if (this.#unasked < this.#limit / 4) return undefined
    const { limits, acknowledgements, publisher, rng, view } = this.#c
    const freed = this.#unasked
    this.#unasked = 0
    let done = false
    const free = () => {
      if (done) return
      done = true
      this.#outstanding -= freed
      publisher.pump()
    }
    const asked = pick(view.hasAbsent ? peers.filter((peer) => !view.isAbsent(peer)) : peers, SAMPLED, () =>
      rng.random()
    )
    return { token: acknowledgements.askFor(limits.acknowledgement, asked, free, free), peers: asked }
  }
}
