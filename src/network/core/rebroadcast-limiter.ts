/** Rate limiter for gossip traffic whose budget grows with the number of valid broadcasts. */

import { PeerQuota, type Rate } from './peer-quota.ts'

export interface RebroadcastLimits {
  /** Base rate per peer. */
  readonly own: Rate
  /** Base rate per address. */
  readonly shared: Rate
  /** Extra budget that each peer earns per valid message. */
  readonly perMessage: number
  /** Cap on a peer's unused extra budget. */
  readonly behind: number
}

/**
 * A fixed rate would not work, because broadcast volume depends on the application. An honest peer forwards each
 * message once and otherwise sends only a little control traffic.
 */
export class RebroadcastLimiter {
  readonly #limits: RebroadcastLimits
  readonly #own: PeerQuota
  readonly #shared: PeerQuota
  #heard = 0

  constructor(limits: RebroadcastLimits, now: number) {
    this.#limits = limits
    this.#own = new PeerQuota(limits.own, now)
    this.#shared = new PeerQuota(limits.shared, now)
  }

  /** Records a new, valid message, which every peer may forward. */
  heard(): void {
    this.#heard++
  }

  /**
   * Returns a function that admits or rejects a peer's RPCs by weight. `from` is the peer's address, unless that is
   * exempt from limits. The extra budget starts at zero, so reopening the stream gains nothing.
   */
  listen(peer: string, from: string | undefined): (weight: number, now: number) => boolean {
    const { perMessage, behind } = this.#limits
    let heard = this.#heard
    let repeats = 0
    return (weight, now) => {
      repeats = Math.min(behind, repeats + perMessage * (this.#heard - heard))
      heard = this.#heard
      if (weight <= repeats) {
        repeats -= weight
        return true
      }
      return this.#own.take(peer, weight, now) && (from === undefined || this.#shared.take(from, weight, now))
    }
  }
}
