/** Authorizes messages and requests before they reach local agents. */

import type { AttributeSet } from '../../../protocols/envelope/header/attributes.ts'
import type { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import type { Message } from '../../../protocols/envelope/message/message.ts'
import type { MeshError } from '../../../protocols/errors.ts'
import { pipelineOf } from '../../../protocols/pipeline/constants.ts'
import { CONTROL_PLANE } from '../../base/core/control-plane.ts'
import type { Clock } from '../../base/ports.ts'
import { agentOf, authorOf, isForeign } from '../../messaging/source.ts'
import type { Authorizer, Judgement } from './authorizer.ts'
import type { Policy } from './core/policy.ts'
import type { Principal } from './core/types.ts'
import { DelegationWaiter } from './delegation-waiter.ts'

/** An inbound message or request, from any transport. */
export interface InboundMessage {
  readonly message: Message
  readonly peer: string
  readonly target: string
}

/** A cached decision, with the inputs that it depends on. */
interface Verdict extends Judgement {
  readonly policy: Policy
  readonly action: 'send' | 'request'
  readonly peer: string
  readonly key: string | undefined
  readonly zone: string | undefined
}

/** Decisions are cached per attribute set, which consecutive messages share, so most messages skip rule evaluation. */
export class InboundAuthorizer {
  readonly #authority: Authorizer
  readonly #clock: Pick<Clock, 'now'>
  readonly #verdicts = new WeakMap<AttributeSet, Verdict>()
  readonly #waiter: DelegationWaiter

  constructor(authority: Authorizer, clock: Pick<Clock, 'now'>) {
    this.#authority = authority
    this.#clock = clock
    this.#waiter = new DelegationWaiter(authority)
  }

  /** Returns true if the message must wait for the role of its delegation's issuer. It is then passed to `resume`. */
  defers<T extends InboundMessage>(action: 'send' | 'request', arriving: T, resume: (arriving: T) => void): boolean {
    if (this.#authority.roles?.checksPeers !== true || this.#authority.open) return false
    const { message, peer } = arriving
    const delegation = message.security?.delegation
    if (delegation !== undefined && !this.#waiter.holds(peer))
      this.#waiter.fetchIssuer(this.#verdict(action, arriving).refusal, delegation, peer)
    return this.#waiter.holds(peer) && this.#waiter.enqueue(peer, () => resume(arriving))
  }

  /** Reports and returns `ERR_FORBIDDEN` if the message is denied. */
  refusal(action: 'send' | 'request', arriving: InboundMessage): MeshError | undefined {
    if (this.#authority.open) return undefined
    const { refusal } = this.#verdict(action, arriving)
    if (refusal !== undefined) this.#authority.report(refusal)
    return refusal
  }

  /** Reports and returns `ERR_FORBIDDEN` unless the peer may send replicated jobs. */
  leaderRefusal(peer: string): MeshError | undefined {
    return this.#authority.refusalOfHost('vote', peer, CONTROL_PLANE)
  }

  /** Whether the same sender could use another type. Reports nothing. */
  permits(action: 'send' | 'request', arriving: InboundMessage, type: string): boolean {
    return this.#authority.open || this.#judge(action, arriving, type).refusal === undefined
  }

  #verdict(action: 'send' | 'request', arriving: InboundMessage): Verdict {
    const { message, peer } = arriving
    const { attributes } = message as WireMessage
    const { policy } = this.#authority
    const zone = this.#authority.zoneOf(peer)
    const key = message.security?.key
    const known = this.#verdicts.get(attributes)
    const isSame = known?.policy === policy && known.action === action && known.peer === peer
    if (isSame && known.key === key && known.zone === zone && !this.#isOver(known)) return known
    const verdict = { policy, action, peer, key, zone, ...this.#judge(action, arriving) }
    this.#verdicts.set(attributes, verdict)
    return verdict
  }

  #isOver({ until }: Verdict): boolean {
    return until !== Number.POSITIVE_INFINITY && until <= this.#clock.now()
  }

  #judge(action: 'send' | 'request', { message, peer, target }: InboundMessage, type = message.type): Judgement {
    const { routing, security, guarantee } = message
    const job = guarantee?.job
    // Only a member of the control plane may vouch for the submitter of a replicated job.
    const refusal = job && this.#authority.checkHost('vote', peer, CONTROL_PLANE)
    if (refusal !== undefined) return { refusal, until: Number.POSITIVE_INFINITY }
    const from = job
      ? { ...principalOf(job, authorOf(job.source).peer), zone: job.zone, role: job.role }
      : principalOf(message, peer)
    const pipeline = pipelineOf(target)
    const judge = (what: typeof action | 'pipeline', to: string): Judgement =>
      this.#authority.check(what, from, to, type, security?.delegation)
    if (pipeline !== undefined) return judge('pipeline', pipeline)
    const judgement = judge(action, target)
    // The `pipeline` permission is enough to use an agent as a stage, unless a rule explicitly denies the request.
    const isStage = routing?.pattern === 'pipeline' && judgement.refusal?.details?.['rule'] === undefined
    return judgement.refusal !== undefined && isStage ? judge('pipeline', target) : judgement
  }
}

/**
 * Gateway callers and the senders of forwarded messages get the name that the node asserts, but none of the node's
 * permissions. Their own source follows that name.
 */
export function principalOf({ source, security }: Pick<Message, 'source' | 'security'>, peer: string): Principal {
  const name = agentOf(source)
  return isForeign(source) ? { peer, certificate: name } : { peer, agent: name, key: security?.key }
}
