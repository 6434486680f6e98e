/** Evaluates a set of access rules. */

import { MeshError } from '../../../../protocols/errors.ts'
import { isPeerId } from './names.ts'
import { ALL, RuleIndex } from './rule-index.ts'
import { type Action, type Authority, type Principal, type RoleSource, type Rule, TYPED_ACTIONS } from './types.ts'

export interface Decision {
  readonly allowed: boolean
  /** The deciding rule. Undefined if no rule matches. */
  readonly rule: Rule | undefined
}

/** Selects among the names and patterns in the rules. */
export type NameTest = (name: string) => boolean

/** Offsets of the matching rule sets in each index. */
interface Query {
  readonly action: number
  readonly target: number
  readonly type: number
  readonly zone: number
  readonly name: number
  readonly host: number
  readonly key: number
  readonly role: number
  /** The name is subject to deny rules, but gets nothing from allow rules. */
  readonly isWeak: boolean
}

interface Claim extends Pick<Principal, 'peer' | 'key' | 'zone' | 'role'> {
  readonly binding: Binding
}

/** A `weak` binding lets a host use a name without its permissions, because the name could be that of a role. */
type Binding = 'none' | 'weak' | 'full'

/** Size limit of each name-binding cache. */
const MAX_CACHED = 1_024

const OPEN: Decision = { allowed: true, rule: undefined }
const DEFAULT_DENY: Decision = { allowed: false, rule: undefined }

/** The decisions for these actions until a rule names them, so that rules written without them keep their meaning. */
const OPT_IN: readonly (readonly [Action, Decision])[] = [
  ['state', DEFAULT_DENY],
  ['limit', OPEN],
  ['notify', DEFAULT_DENY]
]

/**
 * An empty policy allows everything. Otherwise an action needs a rule that allows it and none that denies it. A policy
 * is immutable: new rules create a new policy with empty caches.
 */
export class Policy implements Authority {
  readonly rules: readonly Rule[]
  readonly #self: string
  readonly #decisions: readonly Decision[]
  readonly #actions: RuleIndex
  readonly #targets: RuleIndex
  readonly #types: RuleIndex
  readonly #zones: RuleIndex
  /** Several indexes on `from`, because a lookup's result is valid only until the same index is used again. */
  readonly #names: RuleIndex
  readonly #hosts: RuleIndex
  readonly #keys: RuleIndex
  readonly #roleNames: RuleIndex | undefined
  readonly #roles: RoleSource | undefined
  /** The opt-in actions that no rule names. */
  readonly #inactive: ReadonlyMap<Action, Decision>
  /** The latest claimant of each name, and whether the name is bound to it. */
  readonly #claims = new Map<string, Claim>()
  /** The names in the rules that are bound to each host. */
  readonly #bound = new Map<string, readonly string[]>()
  /** The results of `allowsSomeState`, by host. */
  readonly #keepsState = new Map<string, boolean>()

  /** `self` is the local PeerId, whose agent names need no binding. Create a new policy when a role changes. */
  constructor(rules: readonly Rule[], self: string, roles?: RoleSource) {
    this.#roles = roles
    this.rules = rules
    this.#self = self
    this.#inactive = new Map(OPT_IN.filter(([action]) => !rules.some((rule) => rule.action === action)))
    // Sorting clusters rules that match together, so that most blocks of a bit set are empty.
    const sorted = rules.toSorted((a, b) => compare(a.action, b.action) || compare(a.from, b.from))
    this.#decisions = sorted.map((rule) => ({ allowed: rule.effect === 'allow', rule }))
    const by = (member: keyof Rule): RuleIndex => new RuleIndex(sorted.map((rule) => rule[member]))
    this.#actions = by('action')
    this.#targets = by('to')
    const typeOf = ({ effect, action, type }: Rule): string | undefined =>
      effect === 'deny' && action !== '*' && !TYPED_ACTIONS.has(action) ? undefined : type
    this.#types = new RuleIndex(sorted.map(typeOf))
    this.#zones = by('zone')
    this.#names = by('from')
    this.#hosts = by('from')
    this.#keys = by('from')
    this.#roleNames = roles && by('from')
  }

  get open(): boolean {
    return this.rules.length === 0
  }

  /** Whether the rules decide the action. For `state`, `limit` and `notify` they do so only if one of them names it. */
  covers(action: Action): boolean {
    return !this.open && !this.#inactive.has(action)
  }

  refusal(action: Action, from: Principal, to: string, type?: string): MeshError | undefined {
    const { allowed, rule } = this.decide(action, from, to, type)
    return allowed ? undefined : forbidden({ action, from, to, type, rule })
  }

  /** For `subscribe`, `to` may be a pattern, which is allowed entirely or not at all. */
  decide(action: Action, from: Principal, to: string, type = ''): Decision {
    if (this.open) return OPEN
    const fixed = this.#inactive.get(action)
    if (fixed !== undefined) return fixed
    const query = this.#query(action, from, to, type)
    const decision = this.#decide(query)
    return query.isWeak && decision.allowed ? this.#decide({ ...query, name: ALL }) : decision
  }

  /**
   * Decides a host-level action. Unless denied itself, a host also has the permissions of every name bound to it, other
   * than those for which `except` holds.
   */
  decideForHost(action: Action, from: Pick<Principal, 'peer' | 'zone'>, to: string, except?: NameTest): Decision {
    const own = this.decide(action, from, to)
    if (own.allowed || own.rule !== undefined || !this.covers(action)) return own
    const names = this.namesOf(from)
    const query = this.#query(action, from, to, '')
    // A name in the rules may be another node's role, so this node must not assume that it holds them all.
    const needsBinding = from.peer === this.#self && this.#roles?.checksPeers === true
    for (const name of names) {
      if (needsBinding && !this.binds(name, from)) continue
      const decision = this.#decide({ ...query, name: this.#names.of(name) })
      if (decision.allowed && !except?.(name)) return decision
    }
    return own
  }

  /** Whether an allow rule gives a host the `state` permission for any agent. Deny rules are not considered. */
  allowsSomeState(from: Pick<Principal, 'peer' | 'zone'>): boolean {
    const host = `${from.zone ?? ''}\n${from.peer}`
    const known = this.#keepsState.get(host)
    if (known !== undefined) return known
    const principals: Principal[] = [from, ...this.namesOf(from).map((agent) => ({ ...from, agent }))]
    const allowed = this.rules
      .filter(({ effect, action }) => effect === 'allow' && (action === 'state' || action === '*'))
      .some((rule) => principals.some((one) => this.matching('state', one, rule.to).includes(rule)))
    if (this.#keepsState.size >= MAX_CACHED) this.#keepsState.clear()
    this.#keepsState.set(host, allowed)
    return allowed
  }

  matching(action: Action, from: Principal, to: string, type = ''): Rule[] {
    const query = this.#query(action, from, to, type)
    const holds = (_: Decision, i: number): boolean => (this.#word(1 + (i >> 5), query) & (1 << (i & 31))) !== 0
    return this.#decisions.filter(holds).map(({ rule }) => rule!)
  }

  #query(action: Action, from: Principal, to: string, type: string): Query {
    const { peer, agent, key, certificate, zone } = from
    const name = certificate ?? agent
    // An agent that is named like a PeerId does not get that peer's permissions.
    const claimed = name === undefined || isPeerId(name) ? ALL : this.#names.of(name)
    const binding = claimed === ALL ? 'none' : this.#bindingOf(name!, from)
    const role = certificate === undefined ? this.#roleOf(from) : undefined
    return {
      name: binding === 'none' ? ALL : claimed,
      isWeak: binding === 'weak',
      role: role === undefined ? ALL : this.#roleNames!.of(role),
      host: certificate === undefined ? this.#hosts.of(peer) : ALL,
      key: key === undefined ? ALL : this.#keys.of(key),
      action: this.#actions.of(action),
      // For a pattern, an allow rule must cover all of it, while a deny rule only has to overlap.
      target: this.#targets.of(to, this.#denies),
      // A subscription receives every type, so it is judged as the pattern that matches them all.
      type: this.#types.of(TYPED_ACTIONS.has(action) ? type : action === 'subscribe' ? '>' : '', this.#denies),
      zone: this.#zones.of(zone ?? '')
    }
  }

  /** The first matching deny rule wins, then the first matching allow rule. */
  #decide(query: Query): Decision {
    const { words, part } = this.#actions
    let allowing = -1
    for (let parts = this.#word(0, query); parts !== 0; parts &= parts - 1) {
      const begin = 1 + part * firstOf(parts)
      for (let word = begin; word < begin + part && word < words; word++) {
        for (let rules = this.#word(word, query); rules !== 0; rules &= rules - 1) {
          const rule = 32 * (word - 1) + firstOf(rules)
          if (!this.#decisions[rule]!.allowed) return this.#decisions[rule]!
          if (allowing < 0) allowing = rule
        }
      }
    }
    return this.#decisions[allowing] ?? DEFAULT_DENY
  }

  /** Word `i` of the bit set of matching rules. */
  #word(i: number, { action, target, type, zone, name, host, key, role }: Query): number {
    const asked = this.#actions.sets[action + i]! & this.#targets.sets[target + i]!
    let from = this.#names.sets[name + i]! | this.#hosts.sets[host + i]! | this.#keys.sets[key + i]!
    if (role !== ALL) from |= this.#roleNames!.sets[role + i]!
    return asked & from & this.#types.sets[type + i]! & this.#zones.sets[zone + i]!
  }

  readonly #denies = (rule: number): boolean => !this.#decisions[rule]!.allowed

  #roleOf({ peer, role }: Pick<Principal, 'peer' | 'role'>): string | undefined {
    return this.#roles && (role ?? this.#roles.roleOf(peer))
  }

  /** Whether a `host` rule gives the host the permissions of a name. This node is judged like any other. */
  binds(name: string, from: Principal): boolean {
    return this.#judgeBinding(name, from) === 'full'
  }

  #bindingOf(name: string, from: Principal): Binding {
    const { peer, key, zone, role } = from
    if (peer === this.#self) return 'full'
    // The cache does not tell a caller from an agent, which matters only for the name of the host's own role.
    if (name === this.#roleOf(from)) return this.#judgeBinding(name, from)
    const before = this.#claims.get(name)
    if (before?.peer === peer && before.key === key && before.zone === zone && before.role === role)
      return before.binding
    const binding = this.#judgeBinding(name, from)
    if (this.#claims.size >= MAX_CACHED) this.#claims.clear()
    this.#claims.set(name, { peer, key, zone, role, binding })
    return binding
  }

  /** Roles and agents share the names in `from`, and a node cannot know every role. A catch-all would bind them all. */
  #judgeBinding(name: string, { peer, key, zone, role, certificate }: Principal): Binding {
    const host = { peer, key, zone, role }
    if (!this.decide('host', host, name).allowed) return 'none'
    const isOwnRole = this.#roleOf(host) === name
    if (this.#roles?.checksPeers !== true || (isOwnRole && certificate === undefined)) return 'full'
    if (!isOwnRole && this.#roles.isRole(name)) return 'weak'
    return this.matching('host', host, name).some(({ to }) => !/^[*>]/.test(to)) ? 'full' : 'weak'
  }

  /** The names and patterns in the rules that are bound to a host. */
  namesOf(from: Pick<Principal, 'peer' | 'zone'>): readonly string[] {
    const host = `${from.zone ?? ''}\n${from.peer}`
    const known = this.#bound.get(host)
    if (known !== undefined) return known
    const named = this.rules.flatMap(({ action, from: whom, to }) =>
      action === 'host' || action === '*' ? [whom, to] : whom
    )
    const names = [...new Set(named)].filter((name) => !isPeerId(name) && this.#bindingOf(name, from) === 'full')
    if (this.#bound.size >= MAX_CACHED) this.#bound.clear()
    this.#bound.set(host, names)
    return names
  }
}

/** Says what a rule means if its type cannot be enforced as it is written. */
export function typeWarning({ effect, action, to, type = '*' }: Rule): string | undefined {
  if (type === '*' || type === '>' || TYPED_ACTIONS.has(action) || (action === '*' && effect === 'allow'))
    return undefined
  const name = action === '*' ? 'subscribe' : action
  const meaning = effect === 'deny' ? `denies ${name} whatever the type` : 'allows nothing'
  const remedy = `Remove the type, or use it with one of the actions ${[...TYPED_ACTIONS].join(', ')}.`
  return `${name} cannot be limited to a type, so the rule for "${to}" with type "${type}" ${meaning}. ${remedy}`
}

function compare(a: string, b: string): number {
  return a < b ? -1 : Number(a > b)
}

/** Index of the lowest set bit. */
function firstOf(bits: number): number {
  return 31 - Math.clz32(bits & -bits)
}

export interface Refusal {
  readonly action: Action
  readonly from: Principal
  readonly to: string
  readonly type: string | undefined
  /** The denying rule. Undefined if the cause is that no rule allows the action. */
  readonly rule: Rule | undefined
  /** Why the presented delegation was rejected. */
  readonly delegation?: string | undefined
  /** Set if the cause is that the sender's host is revoked. */
  readonly revoked?: true | undefined
}

/** For the actions whose names are not verbs. */
const PHRASES: Partial<Record<Action, string>> = { state: 'use the state of', limit: 'share the rate limit' }

/** The message reveals nothing about the rules. They appear only in `details`, which stays on this node. */
export function forbidden(refusal: Refusal): MeshError {
  const { action, from, to, type, delegation } = refusal
  const who = from.certificate ?? from.agent ?? from.peer
  const what = type === undefined || type === '' ? to : `${to} (${type})`
  const shown = delegation === undefined ? '' : `; the delegation was rejected: ${delegation}`
  return new MeshError('ERR_FORBIDDEN', `${who} may not ${PHRASES[action] ?? action} ${what}${shown}`, {
    details: { ...refusal }
  })
}
