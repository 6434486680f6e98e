/** Applies the access rules of the group's leader to replicated jobs. Workers apply theirs in `InboundAuthorizer`. */

import type { AttributeSet } from '../../protocols/envelope/header/attributes.ts'
import { MeshError } from '../../protocols/errors.ts'
import { pipelineOf } from '../../protocols/pipeline/constants.ts'
import type { Actor, Call, Submitter } from '../../protocols/replicated-jobs/messages.ts'
import { joinOrigin } from '../../protocols/replicated-jobs/origin.ts'
import { CONTROL_PLANE } from '../base/core/control-plane.ts'
import { isOAuthName } from '../base/core/oauth-name.ts'
import { describeProtection } from '../base/core/protection.ts'
import { agentOf, isForeign, sourceOf } from '../messaging/source.ts'
import type { Authorizer } from '../security/authorization/authorizer.ts'
import { forbidden, type NameTest } from '../security/authorization/core/policy.ts'
import type { Principal } from '../security/authorization/core/types.ts'
import { principalOf } from '../security/authorization/inbound-authorizer.ts'
import { isBound, notOwner } from '../security/authorization/owners.ts'
import type { ProtectionPolicy } from '../security/core/policy.ts'

/**
 * Whether a client may read and control the jobs and schedules of an owner. A node and its outside caller can have the
 * same owner name, so the answer is final only with the `job`.
 */
export type MayRead = (owner: string, job?: JobOrigin) => boolean

/** `tick` is set for a schedule and its jobs. The source is empty if the submission is no longer readable. */
export interface JobOrigin {
  readonly attributes: Pick<AttributeSet, 'source'>
  readonly tick?: unknown
}

/** The reader of an admin, and of every node if there are no rules. */
export const READS_ALL: MayRead = () => true

/** The agent name in the source of scheduled jobs, if the declaring node has no suitable bound name. */
export const SCHEDULE_AGENT = 'schedule'
const TURN_OWNER = 'task/'
/** Owners are kept in memory. */
const MAX_NAME_BYTES = 1_024

export interface JobAccessComponents {
  readonly self: string
  readonly authority: Authorizer
  readonly policy: ProtectionPolicy
  /** The zone that a node declares. */
  zoneOf(peer: string): string | undefined
}

/**
 * An owner is a name that a `host` rule binds to the submitter's node. Otherwise it is the node's role or peer ID, or
 * `<peer ID>/<name>` for an outside caller. The leader's own names need such a rule too, so that the owner does not
 * depend on which voter leads. Without rules, the turn of a task belongs to `task/<name>`, whichever gateway submits it.
 */
export class JobAccess {
  readonly #components: JobAccessComponents

  constructor(components: JobAccessComponents) {
    this.#components = components
  }

  /** Judges a submission whose source belongs to the peer. Throws `ERR_FORBIDDEN` or `ERR_UNTRUSTED`. */
  submitter(peer: string, attributes: AttributeSet, isTurn: boolean): Submitter {
    const { authority, zoneOf } = this.#components
    const from = principalOf({ source: attributes.source }, peer)
    if (Buffer.byteLength(from.certificate ?? from.agent!) > MAX_NAME_BYTES)
      throw new MeshError('ERR_LIMIT', `The name of a job's submitter may have ${MAX_NAME_BYTES} bytes.`)
    this.#checkUnprotected(attributes)
    const refusal = this.#refusal(from, attributes)
    if (refusal !== undefined) {
      authority.report(refusal)
      throw refusal
    }
    const zone = joinOrigin({ zone: zoneOf(peer), role: authority.roles?.roleOf(peer) })
    if (this.hasRules) return { owner: this.ownerOf(from), zone }
    return { owner: isTurn ? TURN_OWNER + (from.certificate ?? from.agent) : peer, zone }
  }

  /** Reports nothing. */
  maySubmit(peer: string, attributes: AttributeSet): boolean {
    const { source } = attributes
    return (
      source.startsWith(`phoenix://${peer}/`) && this.#refusal(principalOf({ source }, peer), attributes) === undefined
    )
  }

  #checkUnprotected({ type, routing, security }: AttributeSet): void {
    if (security !== undefined)
      throw new MeshError('ERR_UNSUPPORTED', 'A replicated job cannot have a delegation or end-to-end protection.')
    const demanded = this.#components.policy.demands(type, routing!.target!)
    if (demanded === 0) return
    const problem = `The voters' security.policy requires messages to "${routing!.target}" to be ${describeProtection(demanded)}`
    throw new MeshError('ERR_UNTRUSTED', `${problem}, which a replicated job cannot be. Use durable: true.`)
  }

  /** Only the worker knows its kind of handler, and so whether the job needs `send` or `request`. */
  #refusal(from: Principal, { type, routing }: AttributeSet): MeshError | undefined {
    const { authority } = this.#components
    if (authority.open) return undefined
    const agent = routing!.target!
    const pipeline = pipelineOf(agent)
    if (pipeline !== undefined) return authority.check('pipeline', from, pipeline, type).refusal
    const { refusal } = authority.check('send', from, agent, type)
    return refusal && authority.check('request', from, agent, type).refusal && refusal
  }

  /** What this node tells the leader with a call of its own program. */
  ownActor(op: Call['op']): Actor | undefined {
    const { authority, self } = this.#components
    if (!this.hasRules) return undefined
    const { policy, isCallers } = authority
    const from = { peer: self, zone: authority.zoneOf(self) }
    const isAdmin = (except: NameTest): boolean =>
      policy.decideForHost('admin', from, CONTROL_PLANE, (name) => except(name) || !policy.binds(name, from)).allowed
    const callers = ['schedule', 'pause', 'pauses', 'limit', 'lift', 'limits', 'notify'].includes(op)
      ? policy.namesOf(from).filter(isCallers)
      : undefined
    return { callers, noAdmin: (isAdmin(() => false) && !isAdmin(isCallers)) || undefined }
  }

  /**
   * A node declares a schedule as the first of its bound names that may submit the job, so its replicas share it. Other
   * roles may have the same name, so a new schedule belongs to the role if that may submit the job. A caller's name is used
   * only to keep the rights of the source `before`, or if the replicas have no role to share.
   */
  scheduleSource(peer: string, { caller, callers }: Actor, attributes: AttributeSet, before = ''): string {
    if (caller !== undefined) return sourceOf(peer, caller, SCHEDULE_AGENT)
    const { authority } = this.#components
    const maySubmit = (agent: string): boolean => this.#refusal({ peer, agent }, attributes) === undefined
    const names = authority.policy
      .namesOf({ peer, zone: authority.zoneOf(peer) })
      .filter((name) => name !== '*' && this.#isBound(name, peer) && maySubmit(name))
      .sort()
    const hasRole = authority.roles?.roleOf(peer) !== undefined
    const isNeeded = (name: string): boolean => !hasRole || !maySubmit(SCHEDULE_AGENT) || name === agentOf(before)
    const own = names.find((name) => isNeeded(name) && !isOAuthName(name) && !callers?.includes(name))
    const shared = hasRole ? undefined : names[0]
    const fallback = maySubmit(SCHEDULE_AGENT) ? shared : names.find((name) => name === agentOf(before))
    return sourceOf(peer, own ?? fallback ?? SCHEDULE_AGENT)
  }

  /** The result is valid for one call. */
  reader(peer: string, { caller, noAdmin }: Actor): MayRead {
    const { authority, self } = this.#components
    if (!authority.open && authority.isRevoked(peer)) return () => false
    if (!this.hasRules) {
      const own = TURN_OWNER + caller
      return caller === undefined ? READS_ALL : (owner) => owner === own || !owner.startsWith(TURN_OWNER)
    }
    if (caller !== undefined) {
      const from = { peer, certificate: caller }
      const own = this.ownerOf(from)
      const isAdmin = authority.check('admin', from, CONTROL_PLANE).refusal === undefined
      return isAdmin ? READS_ALL : (owner, job) => owner === own && (job === undefined || isOfCaller(job, caller))
    }
    const refusal =
      peer === self ? authority.checkOwn('admin', CONTROL_PLANE) : authority.checkHost('admin', peer, CONTROL_PLANE)
    if (refusal === undefined && !noAdmin) return READS_ALL
    const known = new Map<string, boolean>()
    const role = authority.roles?.roleOf(peer)
    if (role !== undefined) known.set(role, true)
    return (owner, job) => {
      if (!known.has(owner)) known.set(owner, hostOf(owner) === peer || this.#isBound(owner, peer))
      return known.get(owner)! && !isForeign(job?.attributes.source ?? '')
    }
  }

  /** A pause holds the jobs of all owners. Without rules, an outside caller has no right to other callers' turns. */
  mayPause(peer: string, actor: Actor, agent: string): boolean {
    return this.reader(peer, actor) === READS_ALL || this.#hasRule('admin', peer, actor, agent)
  }

  /** Whether the client may notify the agent's jobs of all owners. */
  mayNotify(peer: string, actor: Actor, agent: string): boolean {
    return this.#hasRule('notify', peer, actor, agent)
  }

  #hasRule(action: 'admin' | 'notify', peer: string, { caller, callers }: Actor, agent: string): boolean {
    const { authority } = this.#components
    if (!this.hasRules || authority.isRevoked(peer)) return false
    if (caller !== undefined) return authority.check(action, { peer, certificate: caller }, agent).refusal === undefined
    const isCallers = (name: string): boolean => isOAuthName(name) || callers?.includes(name) === true
    return authority.policy.decideForHost(action, { peer, zone: authority.zoneOf(peer) }, agent, isCallers).allowed
  }

  /** Returns the owner that pays for a pause or a limit, which `what` names. Reports and throws `ERR_FORBIDDEN`. */
  pauser(peer: string, actor: Actor, agent: string, what: string): string {
    const { authority } = this.#components
    const from = { peer, certificate: actor.caller }
    const owner = actor.caller || authority.roles?.roleOf(peer) || peer
    if (this.mayPause(peer, actor, agent)) return owner.slice(0, MAX_NAME_BYTES)
    authority.report(forbidden({ action: 'admin', from, to: agent, type: undefined, rule: undefined }))
    const names = agent === CONTROL_PLANE ? `"${agent}"` : `"${agent}" or "${CONTROL_PLANE}"`
    const need = `an access rule that allows "admin" on ${names}`
    const remedy = this.hasRules ? '' : ' Without rules, use a node or "phoenix jobs" instead of a gateway.'
    throw new MeshError('ERR_FORBIDDEN', `${what} affects the jobs of all owners, so it needs ${need}.${remedy}`)
  }

  /** Narrows a reader to the owners that may have the turns of the submitter `name`. */
  turnReader(mayRead: MayRead, name: string): MayRead {
    return this.hasRules ? mayRead : (owner) => owner === TURN_OWNER + name && mayRead(owner)
  }

  /** Reports that a client tried to use another owner's job or schedule, and returns the error. */
  notOwner(peer: string, caller: string | undefined, what: string): MeshError {
    const sharing =
      'Nodes share an owner if a host rule binds the same name to them, or if they submit under the same role. ' +
      'A gateway and its callers are different owners.'
    return notOwner(this.#components.authority, { peer, certificate: caller }, what, sharing)
  }

  /** Reports a denial. */
  mayHost(peer: string, agent: string): boolean {
    return !this.#components.authority.refuses(agent, peer)
  }

  /** Reports nothing, and makes no exception for this node. */
  isHost(peer: string, agent: string): boolean {
    const { authority } = this.#components
    const from = { peer, zone: authority.zoneOf(peer) }
    return authority.mayHost(agent, peer) && authority.policy.decide('host', from, agent).allowed
  }

  /** Reports a denial. */
  mayVote(peer: string): boolean {
    return this.#components.authority.refusalOfHost('vote', peer, CONTROL_PLANE) === undefined
  }

  /** Whether the owners of new jobs are the names that the rules vouch for. */
  get hasRules(): boolean {
    return !this.#components.authority.policy.open
  }

  /** Under access rules. */
  ownerOf({ peer, agent, certificate }: Principal): string {
    const name = (certificate ?? agent)!
    if (this.#isBound(name, peer)) return name
    if (certificate !== undefined) return `${peer}/${certificate}`
    return this.#components.authority.roles?.roleOf(peer) ?? peer
  }

  #isBound(name: string, peer: string): boolean {
    return isBound(this.#components.authority, name, peer)
  }
}

/** An agent that takes a caller's name acts for that caller. A node's schedule gets its name without asking for it. */
function isOfCaller({ attributes: { source }, tick }: JobOrigin, caller: string): boolean {
  return source === '' || isForeign(source) || (tick === undefined && agentOf(source) === caller)
}

/** The peer ID in an owner that is not a bound name. */
function hostOf(owner: string): string {
  return owner.split('/', 1)[0]!
}
