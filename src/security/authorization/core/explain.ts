/** Explains an access decision and suggests the rule change that would reverse it. */

import { isPeerId } from './names.ts'
import { matches } from './pattern.ts'
import { Policy, typeWarning } from './policy.ts'
import { type Action, type Principal, type RoleSource, type Rule, TYPED_ACTIONS } from './types.ts'

/** An access decision with its reasons. */
export interface AuthorityExplanation {
  readonly allowed: boolean
  /** The deciding rule, if any. */
  readonly rule: Rule | undefined
  /** All matching rules. */
  readonly matching: readonly Rule[]
  /** The rules that say which hosts and keys may use the name. On other hosts the name grants nothing. */
  readonly hosts: readonly Rule[]
  readonly reason: string
  /** The rule change that would reverse the decision. */
  readonly change: string
}

export interface AccessQuery {
  readonly action: Action
  /** A PeerId, a key id, a role, or an agent name that is assumed to be bound to its host. */
  readonly from: string
  /** The role of the node that acts. With it, an agent name counts only if the rules bind it to that role. */
  readonly role?: string | undefined
  readonly to: string
  readonly type?: string | undefined
  readonly zone?: string | undefined
}

/** Actions that are authorized per host instead of per agent. */
const HOST_ACTIONS: ReadonlySet<Action> = new Set([
  ...(['subscribe', 'vote', 'propose', 'read', 'lock'] as const),
  ...(['admin', 'gossip', 'state', 'limit', 'notify'] as const)
])

/** Placeholder PeerId of the local node, whose agent names need no binding. */
const LOCAL_PEER = ''
/** Placeholder PeerId of another node, of which only the role is known. */
const REMOTE_PEER = ' '

/** `known` supplies the role if `from` is a PeerId or a role that a running node knows. */
export function explainAccess(rules: readonly Rule[], query: AccessQuery, known?: RoleSource): AuthorityExplanation {
  const { action, from, to, zone } = query
  const type = TYPED_ACTIONS.has(action) ? query.type : undefined
  const role = query.role ?? (isPeerId(from) ? known?.roleOf(from) : known?.isRole(from) ? from : undefined)
  const isHost = isPeerId(from) || from === role
  const principal: Principal = isHost
    ? { peer: from === role ? REMOTE_PEER : from, zone }
    : {
        peer: role === undefined ? LOCAL_PEER : REMOTE_PEER,
        agent: from,
        key: role === undefined ? from : undefined,
        zone
      }
  const roles: RoleSource = {
    checksPeers: role !== undefined || known?.checksPeers === true,
    roleOf: () => role,
    isRole: (name) => known?.isRole(name) === true,
    isExcluded: () => false
  }
  const policy = new Policy(rules, LOCAL_PEER, roles)
  // An agent's own name is checked only when it subscribes, and a caller's also for `admin`.
  const isOfNode = isHost || (role !== undefined && action !== 'subscribe' && action !== 'admin')
  const isHostAction = isOfNode && HOST_ACTIONS.has(action)
  const { allowed, rule } = isHostAction
    ? policy.decideForHost(action, { peer: principal.peer, zone }, to)
    : policy.decide(action, principal, to, type)
  const own = policy.matching(action, isHostAction ? { peer: principal.peer, zone } : principal, to, type)
  // The deciding rule may apply through a name that is bound to the host.
  const matching = rule === undefined || own.includes(rule) ? own : [...own, rule]
  const hosts = isHost ? [] : rules.filter((one) => isHosting(one) && matches(one.to, from))
  const isElsewhere = isHost || role !== undefined || policy.open || hosts.some(({ effect }) => effect === 'allow')
  const orRole = roles.checksPeers ? ', and for nodes with that role' : ''
  // A rule for an unbound name would have no effect.
  const subject = role === undefined || isHost || policy.binds(from, principal) ? from : role
  const denying = matching.filter(({ effect }) => effect === 'deny').length
  return {
    allowed,
    rule,
    matching,
    hosts,
    reason: policy.open
      ? 'there are no rules: everything is allowed'
      : rule === undefined
        ? allowed
          ? `no rule names the action ${action}, so every node may`
          : 'no rule allows it'
        : allowed
          ? `a rule allows it, and none denies it${isElsewhere ? '' : `; only for agents of this node, since no host rule binds ${from}${orRole}`}`
          : `a rule denies it${!TYPED_ACTIONS.has(action) && typeWarning(rule) ? ', whatever the type' : ''}`,
    change: changeOf(allowed, denying, denying < matching.length, { action, from: subject, to, type, zone })
  }
}

function changeOf(allowed: boolean, denying: number, isAllowed: boolean, asked: Omit<AccessQuery, 'role'>): string {
  const rule = (effect: Rule['effect']): string => textOf({ effect, ...asked })
  if (allowed) return `to refuse it, add: ${rule('deny')}`
  const less =
    denying === 0 ? '' : denying === 1 ? 'remove the rule that denies it' : `remove the ${denying} rules that deny it`
  if (isAllowed) return `to allow it, ${less}`
  return `to allow it, ${less === '' ? '' : `${less}, and `}add: ${rule('allow')}`
}

/** Formats a rule as a YAML flow mapping. */
function textOf(rule: Rule): string {
  const members = Object.entries(rule).filter(([, value]) => value !== undefined)
  return `{ ${members.map(([key, value]) => `${key}: ${isPlain(value) ? value : JSON.stringify(value)}`).join(', ')} }`
}

/** Whether the string needs no quotes in a YAML flow mapping. */
function isPlain(value: string): boolean {
  return /^[A-Za-z][\w./-]*$/.test(value) && !/^(true|false|null|yes|no|on|off)$/i.test(value)
}

function isHosting({ action, from }: Rule): boolean {
  return action === 'host' || (action === '*' && (from === '*' || isPeerId(from)))
}
