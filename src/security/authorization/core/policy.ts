import { MeshError } from '../../../../protocols/errors.ts'
import { ALL, RuleIndex } from './rule-index.ts'
import type { Action, Authority, Principal, Rule } from './types.ts'

export interface Decision {
  readonly allowed: boolean
  /** The rule that decides; undefined where none matches, or none exists. */
  readonly rule: Rule | undefined
}

/** Where in each index the rules stand that hold for a question. */
interface Question {
  readonly action: number
  readonly target: number
  readonly type: number
  readonly zone: number
  readonly name: number
  readonly host: number
  readonly key: number
}

interface Claim extends Pick<Principal, 'peer' | 'key' | 'zone'> {
  readonly isBound: boolean
}

/** Hosts of which is remembered what names they may use, and names of which is remembered who used them last. A guess. */
const KEPT = 1_024

const OPEN: Decision = { allowed: true, rule: undefined }
const NOBODY: Decision = { allowed: false, rule: undefined }

/**
 * Rules as a whole. Where there is none everything is allowed; else what a rule allows and none denies. It never changes: other rules
 * are another policy, which remembers nothing of this one.
 */
export class Policy implements Authority {
  readonly rules: readonly Rule[]
  readonly #self: string
  readonly #decisions: readonly Decision[]
  readonly #actions: RuleIndex
  readonly #targets: RuleIndex
  readonly #types: RuleIndex
  readonly #zones: RuleIndex
  /** All three by `from`: one index has only what it found last for certain. */
  readonly #names: RuleIndex
  readonly #hosts: RuleIndex
  readonly #keys: RuleIndex
  /** Who used a name last, and whether it counted. */
  readonly #claims = new Map<string, Claim>()
  /** By host, the names in rules that count where it uses them. */
  readonly #bound = new Map<string, readonly string[]>()

  /** `self`: the PeerId whose agents' names count as they are. */
  constructor(rules: readonly Rule[], self: string) {
    this.rules = rules
    this.#self = self
    // Those that hold for the same question stand together, so that few parts of a set have any.
    const sorted = rules.toSorted((a, b) => compare(a.action, b.action) || compare(a.from, b.from))
    this.#decisions = sorted.map((rule) => ({ allowed: rule.effect === 'allow', rule }))
    const by = (member: keyof Rule): RuleIndex => new RuleIndex(sorted.map((rule) => rule[member]))
    this.#actions = by('action')
    this.#targets = by('to')
    this.#types = by('type')
    this.#zones = by('zone')
    this.#names = by('from')
    this.#hosts = by('from')
    this.#keys = by('from')
  }

  get open(): boolean {
    return this.rules.length === 0
  }

  refusal(action: Action, from: Principal, to: string, type?: string): MeshError | undefined {
    const { allowed, rule } = this.decide(action, from, to, type)
    return allowed ? undefined : forbidden({ action, from, to, type, rule })
  }

  /** `to`: of `subscribe` it may be a pattern, which is allowed as a whole or not at all. */
  decide(action: Action, from: Principal, to: string, type = ''): Decision {
    return this.open ? OPEN : this.#decide(this.#question(action, from, to, type))
  }

  /** Of what a host does as a whole: it may do it if it may itself, or under any name that is bound to it. */
  decideForHost(action: Action, from: Pick<Principal, 'peer' | 'zone'>, to: string): Decision {
    const own = this.decide(action, from, to)
    if (own.allowed || own.rule !== undefined) return own
    const names = this.#namesOf(from)
    const question = this.#question(action, from, to, '')
    for (const name of names) {
      const decision = this.#decide({ ...question, name: this.#names.of(name) })
      if (decision.allowed) return decision
    }
    return own
  }

  /** Those that hold for somebody who wants this. */
  matching(action: Action, from: Principal, to: string, type = ''): Rule[] {
    const question = this.#question(action, from, to, type)
    const holds = (_: Decision, i: number): boolean => (this.#word(1 + (i >> 5), question) & (1 << (i & 31))) !== 0
    return this.#decisions.filter(holds).map(({ rule }) => rule!)
  }

  #question(action: Action, from: Principal, to: string, type: string): Question {
    const { peer, agent, key, certificate, zone } = from
    const name = certificate ?? agent
    // Who takes another's PeerId for a name is not that one.
    const said = name === undefined || isPeerId(name) ? ALL : this.#names.of(name)
    return {
      name: said === ALL || this.#isBound(name!, from) ? said : ALL,
      host: certificate === undefined ? this.#hosts.of(peer) : ALL,
      key: key === undefined ? ALL : this.#keys.of(key),
      action: this.#actions.of(action),
      // Of many things at once a rule must allow all, and need only deny one.
      target: this.#targets.of(to, this.#denies),
      type: this.#types.of(type),
      zone: this.#zones.of(zone ?? '')
    }
  }

  /** By the first rule that denies, else by the first. */
  #decide(question: Question): Decision {
    const { words, part } = this.#actions
    let allowing = -1
    for (let parts = this.#word(0, question); parts !== 0; parts &= parts - 1) {
      const begin = 1 + part * firstOf(parts)
      for (let word = begin; word < begin + part && word < words; word++) {
        for (let rules = this.#word(word, question); rules !== 0; rules &= rules - 1) {
          const rule = 32 * (word - 1) + firstOf(rules)
          if (!this.#decisions[rule]!.allowed) return this.#decisions[rule]!
          if (allowing < 0) allowing = rule
        }
      }
    }
    return this.#decisions[allowing] ?? NOBODY
  }

  /** That of the set of rules that hold. */
  #word(i: number, { action, target, type, zone, name, host, key }: Question): number {
    const asked = this.#actions.sets[action + i]! & this.#targets.sets[target + i]!
    const from = this.#names.sets[name + i]! | this.#hosts.sets[host + i]! | this.#keys.sets[key + i]!
    return asked & from & this.#types.sets[type + i]! & this.#zones.sets[zone + i]!
  }

  readonly #denies = (rule: number): boolean => !this.#decisions[rule]!.allowed

  #isBound(name: string, { peer, key, zone }: Principal): boolean {
    if (peer === this.#self) return true
    const before = this.#claims.get(name)
    if (before?.peer === peer && before.key === key && before.zone === zone) return before.isBound
    const { allowed: isBound } = this.decide('host', { peer, key, zone }, name)
    if (this.#claims.size >= KEPT) this.#claims.clear()
    this.#claims.set(name, { peer, key, zone, isBound })
    return isBound
  }

  #namesOf(from: Pick<Principal, 'peer' | 'zone'>): readonly string[] {
    const host = `${from.zone ?? ''}\n${from.peer}`
    const known = this.#bound.get(host)
    if (known !== undefined) return known
    const named = this.rules.flatMap(({ action, from: whom, to }) =>
      action === 'host' || action === '*' ? [whom, to] : whom
    )
    const names = [...new Set(named)].filter((name) => !isPeerId(name) && this.#isBound(name, from))
    if (this.#bound.size >= KEPT) this.#bound.clear()
    this.#bound.set(host, names)
    return names
  }
}

function compare(a: string, b: string): number {
  return a < b ? -1 : Number(a > b)
}

/** The place of the lowest bit that is set. */
function firstOf(bits: number): number {
  return 31 - Math.clz32(bits & -bits)
}

/** Base58 of a multihash: of an Ed25519 key, of a secp256k1 key, of the digest of a longer one. */
const SHORTEST = 40

export function isPeerId(text: string): boolean {
  return text.length >= SHORTEST && /^(12D3KooW|16Uiu2HA|Qm)[1-9A-HJ-NP-Za-km-z]{38,}$/.test(text)
}

export interface Refusal {
  readonly action: Action
  readonly from: Principal
  readonly to: string
  readonly type: string | undefined
  /** What denies it; undefined where nothing allows it. */
  readonly rule: Rule | undefined
  /** Why the delegation that was shown does not help. */
  readonly delegation?: string | undefined
  /** Not by a rule: his host is revoked. */
  readonly revoked?: true | undefined
}

/** What is refused, in words that tell nobody of the rules; those are in the details, which do not leave this node. */
export function forbidden(refusal: Refusal): MeshError {
  const { action, from, to, type, delegation } = refusal
  const who = from.certificate ?? from.agent ?? from.peer
  const what = type === undefined || type === '' ? to : `${to} (${type})`
  const shown = delegation === undefined ? '' : `, also by what he was given: ${delegation}`
  return new MeshError('ERR_FORBIDDEN', `${who} may not ${action} ${what}${shown}`, { details: { ...refusal } })
}
