import { matches } from './pattern.ts'
import { isPeerId, Policy } from './policy.ts'
import type { Action, Principal, Rule } from './types.ts'

/** What would be decided, and why. */
export interface AuthorityExplanation {
  readonly allowed: boolean
  /** The rule that decides; undefined where there is none. */
  readonly rule: Rule | undefined
  /** All that match. */
  readonly matching: readonly Rule[]
  /** What binds the name to hosts and keys, or keeps it from them: elsewhere it counts for nothing. */
  readonly hosts: readonly Rule[]
  readonly reason: string
  /** What would change it. */
  readonly change: string
}

export interface AccessQuery {
  readonly action: Action
  /** A name, taken to count; a PeerId, or the id of a key. */
  readonly from: string
  readonly to: string
  readonly type?: string | undefined
  readonly zone?: string | undefined
}

/** What hosts do, and not one of their agents. */
const AS_A_WHOLE: ReadonlySet<Action> = new Set(['subscribe', 'vote', 'propose', 'read', 'lock', 'admin', 'gossip'])

/** On the node whose agents' names count as they are nobody has this PeerId. */
const HERE = ''

export function explainAccess(
  rules: readonly Rule[],
  { action, from, to, type, zone }: AccessQuery
): AuthorityExplanation {
  const isHost = isPeerId(from)
  const principal: Principal = isHost ? { peer: from, zone } : { peer: HERE, agent: from, key: from, zone }
  const policy = new Policy(rules, HERE)
  const asWhole = isHost && AS_A_WHOLE.has(action)
  const { allowed, rule } = asWhole
    ? policy.decideForHost(action, principal, to)
    : policy.decide(action, principal, to, type)
  const own = policy.matching(action, principal, to, type)
  // One for a name that is bound to the host.
  const matching = rule === undefined || own.includes(rule) ? own : [...own, rule]
  const hosts = isHost ? [] : rules.filter((one) => isHosting(one) && matches(one.to, from))
  const isElsewhere = isHost || policy.open || hosts.some(({ effect }) => effect === 'allow')
  const denying = matching.filter(({ effect }) => effect === 'deny').length
  return {
    allowed,
    rule,
    matching,
    hosts,
    reason: policy.open
      ? 'there are no rules: everything is allowed'
      : rule === undefined
        ? 'no rule allows it'
        : allowed
          ? `a rule allows it, and none denies it${isElsewhere ? '' : `; to agents of this node alone, since no host rule binds ${from}`}`
          : 'a rule denies it',
    change: changeOf(allowed, denying, denying < matching.length, { action, from, to, type, zone })
  }
}

function changeOf(allowed: boolean, denying: number, isAllowed: boolean, asked: AccessQuery): string {
  const rule = (effect: Rule['effect']): string => textOf({ effect, ...asked })
  if (allowed) return `to refuse it, add: ${rule('deny')}`
  const less =
    denying === 0
      ? ''
      : denying === 1
        ? 'take out the rule that denies it'
        : `take out the ${denying} rules that deny it`
  if (isAllowed) return `to allow it, ${less}`
  return `to allow it, ${less === '' ? '' : `${less}, and `}add: ${rule('allow')}`
}

/** As it stands in a file. */
function textOf(rule: Rule): string {
  const members = Object.entries(rule).filter(([, value]) => value !== undefined)
  return `{ ${members.map(([key, value]) => `${key}: ${isPlain(value) ? value : JSON.stringify(value)}`).join(', ')} }`
}

/** Text that YAML reads as itself, also between commas. */
function isPlain(value: string): boolean {
  return /^[A-Za-z][\w./-]*$/.test(value) && !/^(true|false|null|yes|no|on|off)$/i.test(value)
}

function isHosting({ action, from }: Rule): boolean {
  return action === 'host' || (action === '*' && (from === '*' || isPeerId(from)))
}
