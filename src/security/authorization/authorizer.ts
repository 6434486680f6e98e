import { MeshError } from '../../../protocols/errors.ts'
import type { Clock } from '../../base/ports.ts'
import type { WatchedFile } from '../../system/watched-file.ts'
import type { Coalescer } from '../../telemetry/coalesce.ts'
import type { Counters } from '../../telemetry/core/counters.ts'
import { forbidden, Policy, type Refusal } from './core/policy.ts'
import type { Action, Authority, Principal, Rule } from './core/types.ts'
import { DelegationVerifier } from './delegation-verifier.ts'
import type { AuthorityEvent } from './events.ts'
import { rulesIn } from './rules.ts'

/** An agent that has proven its key, of that id. */
interface Reader {
  readonly peer: string
  readonly agent: string
  readonly id: string
}

export interface AuthorityComponents {
  readonly self: string
  readonly clock: Pick<Clock, 'now' | 'monotonic'>
  readonly counters: Counters
  readonly coalescer: Coalescer
  emit(event: AuthorityEvent): void
  /** Whether all that the host vouches for was taken back; of none where `hasRevoked` says so. */
  isRevoked(peer: string): boolean
  hasRevoked(): boolean
  /** Where a host says that it stands. */
  zoneOf(peer: string): string | undefined
}

/** The rules in force on a node, which may change, and what is told of those whom they refuse. */
export class Authorizer implements Authority {
  readonly #components: AuthorityComponents
  readonly #listeners: (() => void)[] = []
  readonly #delegations: DelegationVerifier
  #policy: Policy
  /** Some rule speaks of zones. */
  #zoned = false
  #leave: () => void = () => {}

  /** `file`: where the rules stand, unless they were given. `ERR_CONFIG` where it has none. */
  constructor(given: string | readonly Rule[], file: WatchedFile | undefined, components: AuthorityComponents) {
    this.#components = components
    this.#delegations = new DelegationVerifier(this, components)
    if (file !== undefined) this.#policy = this.#follow(file)
    else if (typeof given !== 'string') this.#policy = this.#policyOf(given)
    else throw new MeshError('ERR_CONFIG', 'authority: there are no files here', { details: { key: 'authority' } })
  }

  /** Another object once the rules have changed. */
  get policy(): Policy {
    return this.#policy
  }

  /** Nobody is refused anything. */
  get open(): boolean {
    return this.#policy.open && !this.#components.hasRevoked()
  }

  #follow({ path, text, follow }: WatchedFile): Policy {
    const policy = this.#policyOf(rulesIn(text, path))
    this.#leave = follow((changed) => {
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
    this.#leave()
  }

  use(rules: readonly Rule[]): void {
    this.#policy = this.#policyOf(rules)
    this.#components.emit({ kind: 'authority-changed', rules: rules.length })
    for (const listener of this.#listeners) listener()
  }

  /** Something else than the rules has changed on which a decision stood. */
  reconsider(): void {
    this.#policy = this.#policyOf(this.#policy.rules)
  }

  /** Without a rule nobody takes back the keys of another host. Whoever tries is told of. */
  mayRevoke(issuer: string, peer: string): boolean {
    const isTrusted = !this.#policy.open && !this.#isRevoked(issuer)
    const from = { peer: issuer, zone: this.zoneOf(issuer) }
    const { allowed, rule } = this.#policy.decideForHost('admin', from, peer)
    if (isTrusted && allowed) return true
    this.tell(forbidden({ action: 'admin', from, to: peer, type: undefined, rule }))
    return false
  }

  onChange(listener: () => void): void {
    this.#listeners.push(listener)
  }

  /** Asked for each message: where no rule speaks of zones nobody looks one up. */
  zoneOf(peer: string): string | undefined {
    return this.#zoned ? this.#components.zoneOf(peer) : undefined
  }

  /** Whoever is refused is told of, and counted. */
  refusal(action: Action, from: Principal, to: string, type?: string, delegation?: string): MeshError | undefined {
    if (this.open) return undefined
    const { refusal } = this.judge(action, from, to, type, delegation)
    if (refusal !== undefined) this.tell(refusal)
    return refusal
  }

  /** The same without a word to anybody. What a rule denies no delegation allows. */
  judge(action: Action, principal: Principal, to: string, type?: string, delegation?: string): Judgement {
    const from = { ...principal, zone: this.zoneOf(principal.peer) }
    // What it said may come from others, who do not know yet.
    if (this.#isRevoked(from.peer)) return { refusal: revoked(action, from, to, type), until: Number.POSITIVE_INFINITY }
    const { allowed, rule } = this.#policy.decide(action, from, to, type)
    if (allowed) return ALLOWED
    const shown = rule === undefined && delegation !== undefined
    const judged = shown ? this.#delegations.judge(delegation, action, from, to, type) : undefined
    if (typeof judged === 'number') return { refusal: undefined, until: judged }
    return { refusal: forbidden({ action, from, to, type, rule, delegation: judged }), until: Number.POSITIVE_INFINITY }
  }

  /**
   * The same of what this node is asked to do as a whole by whoever runs it: by its own rules, as its agents are. The others have
   * the same ones, and would refuse it without a word.
   */
  refusalOfOwn(action: Action, to: string): MeshError | undefined {
    if (this.open) return undefined
    const from = { peer: this.#components.self, zone: this.zoneOf(this.#components.self) }
    const { allowed, rule } = this.#policy.decideForHost(action, from, to)
    if (allowed) return undefined
    const refusal = forbidden({ action, from, to, type: undefined, rule })
    this.tell(refusal)
    return refusal
  }

  /** The same of what a host does as a whole: see `Policy.decideForHost`. Of this node itself nothing is refused. */
  refusalOfHost(action: Action, peer: string, to: string): MeshError | undefined {
    const refusal = this.judgeHost(action, peer, to)
    if (refusal !== undefined) this.tell(refusal)
    return refusal
  }

  /** The same without a word to anybody. */
  judgeHost(action: Action, peer: string, to: string): MeshError | undefined {
    if (this.open || peer === this.#components.self) return undefined
    const from = { peer, zone: this.zoneOf(peer) }
    const { allowed, rule } = this.#policy.decideForHost(action, from, to)
    if (this.#isRevoked(peer)) return revoked(action, from, to)
    return allowed ? undefined : forbidden({ action, from, to, type: undefined, rule })
  }

  /**
   * Why somebody may not have the keys of what is published to a topic; undefined where he may. Of rumours it is the host that listens,
   * whose keys are those of an agent that is called as its PeerId.
   */
  judgeReader({ peer, agent, id }: Reader, topic: string): MeshError | undefined {
    if (this.open) return undefined
    if (agent === peer) return this.judgeHost('gossip', peer, topic)
    return this.judge('subscribe', { peer, agent, key: id }, topic).refusal
  }

  /** Whether an agent's name counts at a host. */
  mayHost(name: string, peer: string): boolean {
    if (this.open || peer === this.#components.self) return true
    return !this.#isRevoked(peer) && this.#policy.decide('host', { peer, zone: this.zoneOf(peer) }, name).allowed
  }

  /** The opposite, for who has just claimed it: that is told. */
  refuses(name: string, peer: string): boolean {
    return !this.mayHost(name, peer) && this.refusal('host', { peer }, name) !== undefined
  }

  tell(error: MeshError): void {
    const { counters, coalescer, emit } = this.#components
    const { action, from, to, type, rule, delegation, revoked } = error.details as unknown as Refusal
    const who = from.certificate ?? from.agent ?? ''
    counters.forbidden++
    coalescer.note(`forbidden ${action} ${from.peer} ${who} ${to}`, 0, (count) =>
      emit({ kind: 'forbidden', action, from: who, peer: from.peer, to, type, rule, delegation, revoked, count })
    )
  }

  /** Of this node itself its agents need not hear. */
  #isRevoked(peer: string): boolean {
    return this.#components.hasRevoked() && peer !== this.#components.self && this.#components.isRevoked(peer)
  }

  #policyOf(rules: readonly Rule[]): Policy {
    this.#zoned = rules.some(({ zone }) => zone !== undefined)
    return new Policy(rules, this.#components.self)
  }
}

/** `until`: wall-clock ms for which it holds; `Infinity` unless a delegation allows it. */
export interface Judgement {
  readonly refusal: MeshError | undefined
  readonly until: number
}

function revoked(action: Action, from: Principal, to: string, type?: string): MeshError {
  return forbidden({ action, from, to, type, rule: undefined, revoked: true })
}

const ALLOWED: Judgement = { refusal: undefined, until: Number.POSITIVE_INFINITY }
