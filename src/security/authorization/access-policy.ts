import type { PeerId } from '@libp2p/interface'
import type { RevocationListStatus } from '../roles/types.ts'
import type { Authorizer } from './authorizer.ts'
import { type AuthorityExplanation, explainAccess } from './core/explain.ts'
import { isPeerId } from './core/names.ts'
import type { Action, Rule } from './core/types.ts'
import type { DelegateHolder, DelegateOptions } from './delegate.ts'
import type { RuleOptions } from './rules.ts'
import { checkRules } from './rules.ts'

/** A node's access rules, available as `node.authority`. See docs/security.md. */
export interface AccessPolicy {
  readonly rules: readonly Rule[]
  /**
   * Replaces the rules, starting with the next message. A later change to the rules file replaces them again. Throws
   * `ERR_CONFIG` for an invalid rule and keeps the previous rules.
   *
   * @example
   * node.authority.use([{ effect: 'allow', action: 'request', from: 'planner', to: 'ledger' }])
   */
  use(rules: readonly RuleOptions[]): void
  /**
   * Explains what this node would decide. `from` is a PeerId, a key id, a role, or an agent name that is assumed to
   * be bound. With `role`, the agent runs on another node that has this role, and the rules must bind its name.
   * `zone` defaults to that of the peer, or to this node's for an agent without `role`.
   *
   * @example
   * const { allowed, reason, change } = node.authority.explain('planner', 'request', 'ledger')
   */
  explain(
    from: string | PeerId,
    action: Action,
    to: string,
    more?: { type?: string | undefined; zone?: string | undefined; role?: string | undefined }
  ): AuthorityExplanation
  /** Like `agent.delegate`, but the agent does not have to be registered. */
  delegate(agent: string, holder: DelegateHolder, options: DelegateOptions): string
  /**
   * Reports the certificate revocation lists in force, and the members that lack them. Undefined if this node checks
   * no certificates.
   *
   * @example
   * const behind = node.authority.revocationLists()?.differing
   */
  revocationLists(): RevocationListStatus | undefined
}

export function accessPolicy(authority: Authorizer, delegate: AccessPolicy['delegate']): AccessPolicy {
  return {
    delegate,
    revocationLists: () => authority.roles?.revocationLists(),
    get rules() {
      return authority.policy.rules
    },
    use: (rules) => authority.use(checkRules(rules)),
    explain: (given, action, to, { type, role, zone } = {}) => {
      const from = given.toString()
      if (role === undefined && !authority.roles?.isRole(from))
        zone ??= authority.zoneOf(isPeerId(from) ? from : undefined)
      return explainAccess(authority.policy.rules, { action, from, to, type, zone, role }, authority.roles)
    }
  }
}
