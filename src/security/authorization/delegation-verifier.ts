/** Verifies the delegations that senders present, without contacting any other node. */

import { type OpenedDelegation, readDelegation } from '../../../protocols/delegation/codec.ts'
import type { Grant } from '../../../protocols/delegation/messages.ts'
import type { Clock } from '../../base/ports.ts'
import { ExpiringCache } from '../../directory/cache.ts'
import { isSignedBy } from '../keys/host-key.ts'
import { denialReason } from './core/delegation.ts'
import type { Policy } from './core/policy.ts'
import type { Action, Principal } from './core/types.ts'

const MAX_CACHED = 1_024
/** After a forgery, a host's new delegations are rejected for this long, because each signature check costs 150 µs. */
const FORGERY_PENALTY_MS = 1_000

interface DelegationVerifierComponents {
  readonly clock: Pick<Clock, 'now' | 'monotonic'>
  isRevoked(peer: string): boolean
}

interface Rules {
  readonly policy: Policy
  zoneOf(peer: string): string | undefined
}

export class DelegationVerifier {
  readonly #rules: Rules
  readonly #components: DelegationVerifierComponents
  readonly #genuine = new ExpiringCache<true>(MAX_CACHED)
  readonly #forgers = new ExpiringCache<true>(MAX_CACHED)

  constructor(rules: Rules, components: DelegationVerifierComponents) {
    this.#rules = rules
    this.#components = components
  }

  /** Returns the reason for rejection, or the delegation's expiry as Unix time in ms. */
  check(text: string, action: Action, from: Principal, to: string, type: string | undefined): string | number {
    let delegation: OpenedDelegation
    try {
      delegation = readDelegation(text)
    } catch (error) {
      return (error as Error).message
    }
    const holder = { peer: from.peer, agent: from.agent ?? '' }
    const wanted = { action: action as Grant['action'], holder, to, type }
    const principal = ({ peer, agent }: Grant | OpenedDelegation['from']): Principal => {
      return { peer, agent, zone: this.#rules.zoneOf(peer) }
    }
    // Cheap checks come before signature verification.
    const why = denialReason(this.#rules.policy, delegation, wanted, this.#components.clock.now(), principal)
    if (why !== undefined) return why
    if ([delegation.from, ...delegation.grants].some(({ peer }) => this.#components.isRevoked(peer))) {
      return 'a host in its chain is revoked'
    }
    if (!this.#isGenuine(text, delegation, from.peer)) return 'it is forged'
    return Math.min(...delegation.grants.map(({ until }) => until))
  }

  #isGenuine(text: string, { signed }: OpenedDelegation, peer: string): boolean {
    const now = this.#components.clock.monotonic()
    if (this.#genuine.get(text, now)) return true
    if (this.#forgers.get(peer, now)) return false
    const isGenuine = signed.every(({ signer, input, signature }) => isSignedBy(signer, input, signature))
    if (isGenuine) this.#genuine.set(text, true, Number.POSITIVE_INFINITY)
    else this.#forgers.set(peer, true, now + FORGERY_PENALTY_MS)
    return isGenuine
  }
}
