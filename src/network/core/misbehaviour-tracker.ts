/** Temporarily bans peers after repeated protocol violations. */

import { PeerQuota } from './peer-quota.ts'

const MAX_BANS = 4_096

export interface MisbehaviourLimits {
  /** Violations allowed in a burst before a ban. 1% of this budget is restored per second. Default 256. */
  readonly refusals: number
  /** Ban duration in ms. Default 60,000. */
  readonly shutOut: number
}

/** An address has the budget of this many peers. Once it is spent, any violation from that address causes a ban. */
const PEERS_PER_ADDRESS = 4

export const MISBEHAVIOUR_DEFAULTS: MisbehaviourLimits = { refusals: 256, shutOut: 60_000 }

/**
 * A single violation only closes a stream. Rejecting input also costs CPU, so a peer that floods the node is banned and
 * has to pay for a new identity and handshake.
 */
export class MisbehaviourTracker {
  readonly #limits: MisbehaviourLimits
  readonly #perPeer: PeerQuota
  /** Budget per address, because new identities are free. */
  readonly #perAddress: PeerQuota
  /** Monotonic end time of each ban, earliest first. */
  readonly #bans = new Map<string, number>()

  constructor(limits: MisbehaviourLimits, now: number) {
    this.#limits = limits
    const { refusals } = limits
    const rate = { burst: refusals, perSecond: refusals / 100 }
    this.#perPeer = new PeerQuota(rate, now)
    this.#perAddress = new PeerQuota(
      { burst: PEERS_PER_ADDRESS * rate.burst, perSecond: PEERS_PER_ADDRESS * rate.perSecond },
      now
    )
  }

  /**
   * Records a violation, and returns true if it starts a ban. `from` is the peer's address, unless that is exempt from
   * limits. `now` is monotonic time in ms.
   */
  refused(peer: string, from: string | undefined, now: number): boolean {
    if (this.isBanned(peer, now)) return false
    const withinAddressBudget = from === undefined || this.#perAddress.take(from, 1, now)
    if (this.#perPeer.take(peer, 1, now) && withinAddressBudget) return false
    for (const [other, until] of this.#bans) {
      if (until > now && this.#bans.size < MAX_BANS) break
      this.#bans.delete(other)
    }
    this.#bans.set(peer, now + this.#limits.shutOut)
    return true
  }

  /** The peer's count of recent violations. It stays at the maximum during a ban. */
  refusals(peer: string, now: number): number {
    const { refusals } = this.#limits
    return this.isBanned(peer, now) ? refusals : refusals - this.#perPeer.left(peer, now)
  }

  isBanned(peer: string, now: number): boolean {
    const until = this.#bans.get(peer)
    return until !== undefined && until > now
  }
}
