import { type OpenedDelegation, readDelegation } from '../../../protocols/delegation/codec.ts'
import type { Grant } from '../../../protocols/delegation/messages.ts'
import type { Clock } from '../../base/ports.ts'
import { ExpiringCache } from '../../directory/cache.ts'
import { isSignedBy } from '../keys/host-key.ts'
import { denialReason } from './core/delegation.ts'
import type { Policy } from './core/policy.ts'
import type { Action, Principal } from './core/types.ts'

/** Delegations whose signatures were checked: some KB each. A guess. */
const KEPT = 1_024
/** ms for which nobody looks at delegations of a host that has shown a forged one: a signature takes 150 µs to check. A guess. */
const IGNORED = 1_000

interface DelegationVerifierComponents {
  readonly clock: Pick<Clock, 'now' | 'monotonic'>
  isRevoked(peer: string): boolean
}

interface Rules {
  readonly policy: Policy
  zoneOf(peer: string): string | undefined
}

/** Checks what senders show: here, and without asking anybody. */
export class DelegationVerifier {
  readonly #rules: Rules
  readonly #components: DelegationVerifierComponents
  readonly #genuine = new ExpiringCache<true>(KEPT)
  readonly #forgers = new ExpiringCache<true>(KEPT)

  constructor(rules: Rules, components: DelegationVerifierComponents) {
    this.#rules = rules
    this.#components = components
  }

  /** Why it does not allow that, or until when it does (wall-clock ms). */
  judge(text: string, action: Action, from: Principal, to: string, type: string | undefined): string | number {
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
    // Whatever costs next to nothing comes first.
    const why = denialReason(this.#rules.policy, delegation, wanted, this.#components.clock.now(), principal)
    if (why !== undefined) return why
    if ([delegation.from, ...delegation.grants].some(({ peer }) => this.#components.isRevoked(peer))) {
      return 'the host of one who had it is revoked'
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
    else this.#forgers.set(peer, true, now + IGNORED)
    return isGenuine
  }
}
