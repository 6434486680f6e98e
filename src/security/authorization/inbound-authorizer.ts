import type { AttributeSet } from '../../../protocols/envelope/attributes.ts'
import type { Message } from '../../../protocols/envelope/message.ts'
import type { WireMessage } from '../../../protocols/envelope/wire-message.ts'
import type { MeshError } from '../../../protocols/errors.ts'
import { pipelineOf } from '../../../protocols/pipeline/constants.ts'
import type { Clock } from '../../base/ports.ts'
import { agentOf, isForeign } from '../../messaging/source.ts'
import type { Authorizer, Judgement } from './authorizer.ts'
import type { Policy } from './core/policy.ts'
import type { Principal } from './core/types.ts'

/** What comes for an agent of this node, however it came. */
export interface Arriving {
  readonly message: Message
  readonly peer: string
  readonly target: string
}

/** What was decided of all messages that share their attributes, under the rules of one time. */
interface Verdict extends Judgement {
  readonly policy: Policy
  readonly action: 'send' | 'request'
  readonly peer: string
  readonly key: string | undefined
  readonly zone: string | undefined
}

/**
 * Where messages and requests are let in to the agents of a node. A conversation is one set of attributes, so nearly every
 * message costs one comparison.
 */
export class InboundAuthorizer {
  readonly #authority: Authorizer
  readonly #clock: Pick<Clock, 'now'>
  readonly #verdicts = new WeakMap<AttributeSet, Verdict>()

  constructor(authority: Authorizer, clock: Pick<Clock, 'now'>) {
    this.#authority = authority
    this.#clock = clock
  }

  /** `ERR_FORBIDDEN`, which was told already; undefined for what may come in. */
  refusal(action: 'send' | 'request', arriving: Arriving): MeshError | undefined {
    if (this.#authority.open) return undefined
    const { refusal } = this.#verdict(action, arriving)
    if (refusal !== undefined) this.#authority.tell(refusal)
    return refusal
  }

  /** Whether the same sender could use another type. Reports nothing. */
  permits(action: 'send' | 'request', arriving: Arriving, type: string): boolean {
    return this.#authority.open || this.#judge(action, arriving, type).refusal === undefined
  }

  #verdict(action: 'send' | 'request', arriving: Arriving): Verdict {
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

  #judge(action: 'send' | 'request', { message, peer, target }: Arriving, type = message.type): Judgement {
    const { routing, security } = message
    const from = principalOf(message, peer)
    const pipeline = pipelineOf(target)
    const judge = (what: typeof action | 'pipeline', to: string): Judgement =>
      this.#authority.judge(what, from, to, type, security?.delegation)
    if (pipeline !== undefined) return judge('pipeline', pipeline)
    const judgement = judge(action, target)
    // Whoever may work an agent as a stage need not be allowed to ask it anything else; who is denied to ask it may do neither.
    const isStage = routing?.pattern === 'pipeline' && judgement.refusal?.details?.['rule'] === undefined
    return judgement.refusal !== undefined && isStage ? judge('pipeline', target) : judgement
  }
}

/**
 * Whoever speaks through a node, and is none of its agents, has a name by its word and none of its rights: who came in by a gateway, or had
 * a message sent on. What he calls his own stands behind his name in the source.
 */
export function principalOf({ source, security }: Pick<Message, 'source' | 'security'>, peer: string): Principal {
  const name = agentOf(source)
  return isForeign(source) ? { peer, certificate: name } : { peer, agent: name, key: security?.key }
}
