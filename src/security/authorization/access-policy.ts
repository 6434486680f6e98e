import type { PeerId } from '@libp2p/interface'
import type { Authorizer } from './authorizer.ts'
import { type AuthorityExplanation, explainAccess } from './core/explain.ts'
import type { Action, Rule } from './core/types.ts'
import type { DelegateHolder, DelegateOptions } from './delegate.ts'
import type { RuleOptions } from './rules.ts'
import { checkRules } from './rules.ts'

/** The rules of a node; docs/security.md says how they read. */
export interface AccessPolicy {
  readonly rules: readonly Rule[]
  /**
   * Puts others in their place, from the next message on; where they stand in a file, until that changes. `ERR_CONFIG` naming the key:
   * then the former ones hold.
   *
   * @example
   * node.authority.use([{ effect: 'allow', action: 'request', from: 'planner', to: 'ledger' }])
   */
  use(rules: readonly RuleOptions[]): void
  /**
   * What would be decided here, and why. `from` is a name, which is taken to count, a PeerId or the id of a key.
   *
   * @example
   * const { allowed, reason, change } = node.authority.explain('planner', 'request', 'ledger')
   */
  explain(
    from: string | PeerId,
    action: Action,
    to: string,
    more?: { type?: string; zone?: string }
  ): AuthorityExplanation
  /** As `delegate` of the agent of that name, whether it is registered now or not. */
  delegate(agent: string, holder: DelegateHolder, options: DelegateOptions): string
}

export function accessPolicy(authority: Authorizer, delegate: AccessPolicy['delegate']): AccessPolicy {
  return {
    delegate,
    get rules() {
      return authority.policy.rules
    },
    use: (rules) => authority.use(checkRules(rules)),
    explain: (from, action, to, { type, zone } = {}) =>
      explainAccess(authority.policy.rules, { action, from: from.toString(), to, type, zone })
  }
}
