/** Applies a node's current access rules, delegations and revocations, and reports denials. */

import { MeshError } from '../../../protocols/errors.ts'
import { CONTROL_PLANE } from '../../base/core/control-plane.ts'
import { isOAuthName } from '../../base/core/oauth-name.ts'
import type { Clock } from '../../base/ports.ts'
import type { WatchedFile } from '../../system/watched-file.ts'
import type { Coalescer } from '../../telemetry/coalesce.ts'
import type { Counters } from '../../telemetry/core/counters.ts'
import type { RevocationListStatus } from '../roles/types.ts'
import { isPeerId } from './core/names.ts'
import { forbidden, type NameTest, Policy, type Refusal, typeWarning } from './core/policy.ts'
import type { Action, Authority, Principal, RoleSource, Rule } from './core/types.ts'
import { DelegationVerifier } from './delegation-verifier.ts'
import type { AuthorityEvent } from './events.ts'
import { rulesIn } from './rules.ts'

/** An agent with a verified key `id`. */
interface Reader {
  readonly peer: string
  readonly agent: string
  readonly id: string
}

export interface FetchingRoleSource extends RoleSource {
  /**
   * Fetches a missing role, first from `via`, which passed on the peer's work. Returns undefined if there is nothing to
   * wait for, as after a recent attempt. The promise resolves within a bounded time, and never rejects.
   */
  fetchRole(peer: string, via: string): Promise<void> | undefined
  revocationLists(): RevocationListStatus | undefined
}

export interface AuthorityComponents {
  readonly self: string
  readonly clock: Pick<Clock, 'now' | 'monotonic'>
  readonly counters: Counters
  readonly coalescer: Coalescer
  emit(event: AuthorityEvent): void
  /** Whether the whole host is revoked. `hasRevoked` is a cheap check for any revocation. */
  isRevoked(peer: string): boolean
  hasRevoked(): boolean
  /** The zone that a host declares. */
  zoneOf(peer: string): string | undefined
  /** Whether a name stands for outside callers of this node, and for none of its agents. */
  readonly isCallers: NameTest
}

export class Authorizer implements Authority {
  readonly isCallers: NameTest
  readonly #components: AuthorityComponents
  readonly #listeners: ((cause: 'rules' | 'roles') => void)[] = []
  readonly #delegations: DelegationVerifier
  #policy: Policy
  #roles: FetchingRoleSource | undefined
  /** Whether any rule has a zone. */
  #zoned = false
  #unwatch: () => void = () => {}

  /** `file` is the opened rules file if `given` is a path. Throws `ERR_CONFIG` if its rules are invalid. */
  constructor(given: string | readonly Rule[], file: WatchedFile | undefined, components: AuthorityComponents) {
    this.#components = components
    this.isCallers = components.isCallers
    this.#delegations = new DelegationVerifier(this, components)
    if (file !== undefined) this.#policy = this.#follow(file)
    else if (typeof given !== 'string') this.#policy = this.#policyOf(given)
    else
      throw new MeshError('ERR_CONFIG', 'authority: this platform cannot read files. Pass the rules as a list.', {
        details: { key: 'authority' }
      })
    this.#warn()
  }

  #warn(): void {
    for (const rule of this.#policy.rules) {
      const message = typeWarning(rule)
      if (message !== undefined) this.#components.emit({ kind: 'authority-type-ignored', rule, message })
    }
  }

  /** Replaced on every change, so its identity can validate cached decisions. */
  get policy(): Policy {
    return this.#policy
  }

  /** True if there are no rules and no revocations. */
  get open(): boolean {
    return this.#policy.open && !this.#components.hasRevoked()
  }

  #follow({ path, text, follow }: WatchedFile): Policy {
    const policy = this.#policyOf(rulesIn(text, path))
    this.#unwatch = follow((changed) => {
      try {
        if (typeof changed !== 'string') throw changed
        this.use(rulesIn(changed, path))
      } catch (error) {
        this.#components.emit({ kind: 'authority-unreadable', file: path, message: (error as Error).message })
      }
    })
    return policy
  }

  stop(): void {
    this.#unwatch()
  }

  use(rules: readonly Rule[]): void {
    this.#policy = this.#policyOf(rules)
    this.#components.emit({ kind: 'authority-changed', rules: rules.length })
    this.#warn()
    for (const listener of this.#listeners) listener('rules')
  }

  /** Undefined if the node has no certificate. */
  get roles(): FetchingRoleSource | undefined {
    return this.#roles
  }

  /** Applies the roles. Call it again whenever one has changed. */
  useRoles(roles: FetchingRoleSource): void {
    this.#roles = roles
    this.reconsider()
    for (const listener of this.#listeners) listener('roles')
  }

  /**
   * Whether some role in the rules would permit the action, if the principal's node has no known role. It is for work
   * that the control plane judged when it accepted it, and whose author may be gone with its proof.
   */
  permitsSomeRole(action: Action, from: Principal, to: string, type?: string): boolean {
    const roles = this.#roles
    if (roles?.checksPeers !== true || this.isRevoked(from.peer) || roles.roleOf(from.peer) !== undefined) return false
    const zone = this.zoneOf(from.peer)
    const names = new Set(this.#policy.rules.map((rule) => rule.from))
    return names
      .values()
      .some((role) => !isPeerId(role) && this.#policy.decide(action, { ...from, zone, role }, to, type).allowed)
  }

  /** Invalidates cached decisions after a change outside the rules, such as a revocation. */
  reconsider(): void {
    this.#policy = this.#policyOf(this.#policy.rules)
  }

  /** Revoking another host's keys needs an explicit `admin` rule, even under an empty policy. Reports denials. */
  mayRevoke(issuer: string, peer: string): boolean {
    const isTrusted = !this.#policy.open && !this.isRevoked(issuer)
    const from = { peer: issuer, zone: this.zoneOf(issuer) }
    const { allowed, rule } = this.#policy.decideForHost('admin', from, peer)
    if (isTrusted && allowed) return true
    this.report(forbidden({ action: 'admin', from, to: peer, type: undefined, rule }))
    return false
  }

  onChange(listener: (cause: 'rules' | 'roles') => void): void {
    this.#listeners.push(listener)
  }

  /** Runs per message, so the lookup is skipped unless a rule has a zone. */
  zoneOf(peer = this.#components.self): string | undefined {
    return this.#zoned ? this.#components.zoneOf(peer) : undefined
  }

  /** Returns the error if the action is denied, and counts and reports it. */
  refusal(action: Action, from: Principal, to: string, type?: string, delegation?: string): MeshError | undefined {
    return this.open ? undefined : this.#reported(this.check(action, from, to, type, delegation).refusal)
  }

  #reported(refusal: MeshError | undefined): MeshError | undefined {
    if (refusal !== undefined) this.report(refusal)
    return refusal
  }

  /** Decides without reporting. A delegation never overrides a deny rule. */
  check(action: Action, principal: Principal, to: string, type?: string, delegation?: string): Judgement {
    const from = { ...principal, zone: principal.zone ?? this.zoneOf(principal.peer) }
    // A revoked host's messages can still arrive through peers that have not seen the revocation.
    if (this.isRevoked(from.peer)) return { refusal: revoked(action, from, to, type), until: Number.POSITIVE_INFINITY }
    const { allowed, rule } = this.#policy.decide(action, from, to, type)
    if (allowed) return ALLOWED
    const shown = rule === undefined && delegation !== undefined
    const judged = shown ? this.#delegations.check(delegation, action, from, to, type) : undefined
    if (typeof judged === 'number') return { refusal: undefined, until: judged }
    return { refusal: forbidden({ action, from, to, type, rule, delegation: judged }), until: Number.POSITIVE_INFINITY }
  }

  /** Checks this node's own host-level action. Peers with the same rules would otherwise drop it silently. */
  refusalOfOwn(action: Action, to: string): MeshError | undefined {
    return this.#reported(this.checkOwn(action, to))
  }

  /** Like `refusalOfOwn`, without reporting. The rights of the node's callers count only for `subscribe`. */
  checkOwn(action: Action, to: string): MeshError | undefined {
    if (this.open) return undefined
    const from = { peer: this.#components.self, zone: this.zoneOf() }
    const except = action === 'subscribe' ? undefined : this.isCallers
    const { allowed, rule } = this.#policy.decideForHost(action, from, to, except)
    return allowed ? undefined : forbidden({ action, from, to, type: undefined, rule })
  }

  /** Checks and reports a peer's host-level action; see `Policy.decideForHost`. The local node always passes. */
  refusalOfHost(action: Action, peer: string, to: string): MeshError | undefined {
    return this.#reported(this.checkHost(action, peer, to))
  }

  /** Like `refusalOfHost`, without reporting. */
  checkHost(action: Action, peer: string, to: string): MeshError | undefined {
    if (this.open || peer === this.#components.self) return undefined
    const from = { peer, zone: this.zoneOf(peer) }
    // No call for an OAuth user relies on its gateway's `admin` permission for the control plane.
    const except = action === 'admin' && to === CONTROL_PLANE ? isOAuthName : undefined
    const { allowed, rule } = this.#policy.decideForHost(action, from, to, except)
    if (this.isRevoked(peer)) return revoked(action, from, to)
    return allowed ? undefined : forbidden({ action, from, to, type: undefined, rule })
  }

  /** Whether a peer has the `state` permission for any agent. */
  mayKeepSomeState(peer: string): boolean {
    return !this.isRevoked(peer) && this.#policy.allowsSomeState({ peer, zone: this.zoneOf(peer) })
  }

  /**
   * Checks whether a reader may have a topic's group keys. For rumours the reader is a host, which uses an agent named
   * after its PeerId.
   */
  checkReader({ peer, agent, id }: Reader, topic: string): MeshError | undefined {
    if (this.open) return undefined
    if (agent === peer) return this.checkHost('gossip', peer, topic)
    return this.check('subscribe', { peer, agent, key: id }, topic).refusal
  }

  /** Whether a peer may host an agent of this name. */
  mayHost(name: string, peer: string): boolean {
    if (this.#roles?.isExcluded(peer)) return false
    if (this.open || peer === this.#components.self) return true
    return !this.isRevoked(peer) && this.#policy.decide('host', { peer, zone: this.zoneOf(peer) }, name).allowed
  }

  /** The inverse of `mayHost`, for a new claim. Reports a denial, except for a mere caller on a node with a role. */
  refuses(name: string, peer: string, hasHandlers = true): boolean {
    if (this.#roles?.isExcluded(peer)) return true
    if (!hasHandlers && this.#roles?.roleOf(peer) !== undefined) return !this.mayHost(name, peer)
    return !this.mayHost(name, peer) && this.refusal('host', { peer }, name) !== undefined
  }

  report(error: MeshError): void {
    const { counters, coalescer, emit } = this.#components
    const { action, from, to, type, rule, delegation, revoked } = error.details as unknown as Refusal
    const who = from.certificate ?? from.agent ?? ''
    const role = from.certificate === undefined ? (from.role ?? this.#roles?.roleOf(from.peer)) : undefined
    const sender = { from: who, peer: from.peer, ...(role !== undefined && { role }) }
    counters.forbidden++
    coalescer.note(`forbidden ${action} ${from.peer} ${who} ${to}`, 0, (count) =>
      emit({ kind: 'forbidden', action, ...sender, to, type, rule, delegation, revoked, count })
    )
  }

  /** Revoking this node does not stop its agents from talking to each other. */
  isRevoked(peer: string): boolean {
    return this.#components.hasRevoked() && peer !== this.#components.self && this.#components.isRevoked(peer)
  }

  #policyOf(rules: readonly Rule[]): Policy {
    this.#zoned = rules.some(({ zone }) => zone !== undefined)
    return new Policy(rules, this.#components.self, this.#roles)
  }
}

/** `until` is the decision's expiry as Unix time in ms. It is finite only if a delegation granted access. */
export interface Judgement {
  readonly refusal: MeshError | undefined
  readonly until: number
}

function revoked(action: Action, from: Principal, to: string, type?: string): MeshError {
  return forbidden({ action, from, to, type, rule: undefined, revoked: true })
}

const ALLOWED: Judgement = { refusal: undefined, until: Number.POSITIVE_INFINITY }
