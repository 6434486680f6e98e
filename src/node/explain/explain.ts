/** Builds the `node.explain()` result for a message or request to an agent. */

import type {
  Characteristics,
  Message,
  Ordering,
  Pattern,
  Priority
} from '../../../protocols/envelope/message/message.ts'
import { characteristicsOf } from '../../../protocols/envelope/message/taxonomy.ts'
import type { Lane } from '../../../protocols/framing/constants.ts'
import type { Choice } from '../../base/core/choice.ts'
import { declaredProtection } from '../../base/core/protection.ts'
import { BULK_BYTES } from '../../delivery/sender/sends/send-policy.ts'
import { partsOf } from '../../messaging/options/options.ts'
import { orderingOf } from '../../messaging/options/ordering.ts'
import { laneOf } from '../../messaging/options/templates.ts'
import type { Target } from '../../messaging/types.ts'
import type { CandidateExplanation } from '../../routing/core/explain.ts'
import { authorityOf } from './authority.ts'
import { EXTERNAL_CHOICES } from './external.ts'
import { type Sent, transportOf } from './transport.ts'
import type { ExplainComponents, Explanation } from './types.ts'

/** `size` is the encoded payload size. `sent` is undefined for a dry run. */
export function explain(
  components: ExplainComponents,
  message: Partial<Message> & { data: unknown },
  target: Target,
  size: number,
  sent?: Sent
): Explanation {
  const { host, router, clock, foreign, policy } = components
  const { name, peer, instance } = partsOf(target)
  const type = message.type ?? 'phoenix.agent.message.send'
  const { guarantee, routing, qos, security = {} } = message
  const characteristics = characteristicsFor(message, type)
  const constraints =
    routing?.key === undefined && peer === undefined && instance === undefined
      ? undefined
      : { key: routing?.key, peer, instance }
  const { chosen, coordinated, candidates } = router.explain(name, clock.monotonic(), constraints)
  const outside = chosen && foreign.at(chosen.peer)
  const traffic = { size, latency: qos?.latency ?? 'interactive', consistency: characteristics.consistency } as const
  const stays = chosen?.peer === host.peer || outside !== undefined
  const lane = laneFor(characteristics, stays ? 0 : size)
  const ordering = orderingChoice(components, message, name, type)
  const detected = characteristics.delivery === 'exactly-once' || guarantee?.duplicateDetection === true
  const numbered = detected || ordering.chosen === 'total'
  const isProtected = (declaredProtection(security) | policy.demands(type, name)) !== 0
  const carried = { traffic, lane: lane.chosen, numbered, isProtected, sent }
  const transport = transportOf(components, sent === undefined ? chosen?.peer : sent.peer || undefined, carried)
  const distance = candidates.find((candidate) => candidate.peer === chosen?.peer)?.distance
  return {
    sent: undefined,
    pattern: {
      chosen: routing?.pattern ?? 'point-to-point',
      reason: routing?.pattern === undefined ? 'a message to one agent' : 'set by the message'
    },
    characteristics,
    guarantee: guaranteeOf(characteristics, type, routing?.pattern),
    ordering,
    coordination: coordinationOf(name, characteristics, chosen !== undefined, coordinated),
    ...(outside === undefined
      ? explainEncoding(components, message, size, chosen?.peer)
      : EXTERNAL_CHOICES[outside.transport]),
    lane,
    transport,
    route: routeOf(transport.chosen, chosen, candidates),
    authority: authorityOf(components, { ...message, type }, name, host.peer, chosen?.peer),
    overlay: components.overlay.explain(),
    member: chosen,
    ...(distance !== undefined && { distance }),
    runnersUp: candidates.filter(
      (candidate) => candidate.peer !== chosen?.peer || candidate.instance !== chosen.instance
    ),
    publication: undefined
  }
}

/** The message's own characteristics, with defaults from its type. */
export function characteristicsFor({ guarantee, routing, qos }: Partial<Message>, type: string): Characteristics {
  const { priority, consistency, ordering, delivery } = characteristicsOf(type)
  // Requests are never exactly-once or ordered, whatever their type implies.
  const asked = routing?.pattern === 'request-response'
  return {
    priority: routing?.priority ?? priority,
    consistency: qos?.consistency ?? consistency,
    ordering: guarantee?.ordering ?? (asked ? 'none' : ordering),
    delivery: guarantee?.mode ?? (asked && delivery === 'exactly-once' ? 'at-least-once' : delivery)
  }
}

function guaranteeOf({ delivery }: Characteristics, type: string, pattern: Pattern | undefined): Choice<string> {
  if (pattern === 'request-response')
    return { chosen: delivery, reason: 'a request gets one reply or an error, and the caller retries' }
  const isImplied = delivery === characteristicsOf(type).delivery
  return { chosen: delivery, reason: isImplied ? `implied by the type ${type}` : 'the message asks for it' }
}

export function orderingChoice(
  { groupFor, hasControlPlane }: ExplainComponents,
  { guarantee, routing, qos }: Partial<Message>,
  name: string,
  type: string
): Choice<string> {
  const implied = characteristicsOf(type)
  const { ordering: asked, group: named, mode: delivery = implied.delivery } = guarantee ?? {}
  const { pattern, priority, topic, key } = routing ?? {}
  if (pattern === 'request-response') return { chosen: 'none', reason: 'requests are not ordered' }
  const why = asked === undefined ? `implied by the type ${type}` : 'requested by the sender'
  const group = groupFor(named === undefined ? undefined : { name: named }, asked === 'total' && hasControlPlane())
  if (asked === 'total' && group === undefined) {
    return { chosen: 'none', reason: 'total order needs a consensus group: sending would fail with ERR_NO_CONSENSUS' }
  }
  const weaker = topic === undefined ? delivery : undefined
  const latency = qos?.latency
  const wantsDatagram = latency === 'realtime' && weaker === 'at-most-once'
  const { ordering } = orderingOf({ ordering: asked, priority, delivery: weaker, latency }, implied, () => group)
  if (ordering === 'causal')
    return { chosen: ordering, reason: `${why}: it is delivered after its causal dependencies` }
  if (ordering === 'total') {
    const under = key ? ` under the key ${key}` : ''
    const what = topic === undefined ? `sent to ${name}${under}` : key ? `published${under}` : `published to ${topic}`
    return { chosen: ordering, reason: `${why}: the group ${group} numbers everything ${what}` }
  }
  return {
    chosen: 'none',
    reason: unorderedReason(implied.ordering, asked, priority, implied.priority, wantsDatagram, type)
  }
}

function unorderedReason(
  implied: Ordering,
  asked: Ordering | undefined,
  priority: Priority | undefined,
  usual: Priority,
  wantsDatagram: boolean,
  type: string
): string {
  if (asked === undefined && implied !== 'none') {
    if (priority !== undefined && priority !== usual)
      return `priority ${priority} overrides the order implied by ${type}`
    if (wantsDatagram)
      return `real-time at-most-once messages skip the order implied by ${type}, which would drop late ones`
    return `the total order implied by ${type} needs a group and acknowledgements; messages on one lane of a link stay in order`
  }
  return 'no ordering was requested; messages on one lane of a link stay in order'
}

function coordinationOf(
  name: string,
  { delivery }: Characteristics,
  known: boolean,
  group: string | undefined
): Choice<string> {
  if (!known) return { chosen: 'none', reason: 'no receiver is available' }
  if (group === undefined) {
    const bound = delivery === 'exactly-once' ? ': once transmitted, the message stays with that node' : ''
    return { chosen: 'none', reason: `${name} is not coordinated${bound}` }
  }
  const shared = `the nodes of ${name} share its state and delivery log through the group ${group}`
  const then = delivery === 'exactly-once' ? 'the message fails over to another of them' : 'a duplicate changes nothing'
  return { chosen: group, reason: `${shared}: ${then}, and its effect happens once` }
}

/** Raw bytes and empty payloads need no format. Other data uses `usual`. */
export function formatFor(data: unknown, size: number, usual: Choice<string>): Choice<string> {
  return data instanceof Uint8Array ? BYTES : size === 0 ? NO_DATA : usual
}

export const BYTES: Choice<string> = { chosen: 'bytes', reason: 'bytes are sent unchanged' }
export const NO_DATA: Choice<string> = { chosen: 'none', reason: 'the message has no data' }

/** Explains the format and compression for the receiving `peer`, if there is one. */
function explainEncoding(
  { host, messageBuilder, links }: ExplainComponents,
  message: Partial<Message> & { data: unknown },
  size: number,
  peer: string | undefined
): Pick<Explanation, 'format' | 'compression'> {
  const none = (reason: string): Choice<string> => ({ chosen: 'none', reason })
  if (peer === undefined) {
    const reason = 'no receiver is available'
    return { format: none(reason), compression: none(reason) }
  }
  if (peer === host.peer) {
    const reason = 'the receiver is on this node and gets a copy'
    return { format: none(reason), compression: none(reason) }
  }
  const { format, compression } = messageBuilder.explain(message, size, peer, links.helloOf(peer))
  return { format: formatFor(message.data, size, format), compression }
}

function laneFor({ priority }: Characteristics, size: number): Choice<Lane> {
  const lane = laneOf(priority)
  if (lane === 'normal' && size > BULK_BYTES) {
    return { chosen: 'bulk', reason: `${size} bytes would delay small messages (more than ${BULK_BYTES})` }
  }
  return { chosen: lane, reason: `priority ${priority}` }
}

function routeOf(
  transport: string,
  chosen: { peer: string } | undefined,
  candidates: CandidateExplanation[]
): Choice<string> {
  if (chosen === undefined)
    return {
      chosen: 'none',
      reason: candidates.length === 0 ? 'no agent of that name is known' : 'every circuit is open'
    }
  const reason = candidates.find((candidate) => candidate.peer === chosen.peer)?.reason ?? 'the only instance'
  return { chosen: transport === 'local' ? 'local' : transport === 'relay' ? 'relayed' : 'direct', reason }
}
