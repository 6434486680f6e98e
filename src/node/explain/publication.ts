/** Builds the `node.explain()` result for a publication. */

import type { Message } from '../../../protocols/envelope/message/message.ts'
import { TOPICS_GROUP } from '../../../protocols/replicated-topics/constants.ts'
import type { Choice } from '../../base/core/choice.ts'
import type { PublishPath } from '../../base/core/topic.ts'
import { plural } from '../../base/plural.ts'
import { groupEntry } from '../../consensus/total-order/sequences.ts'
import { PUBLISHED_TYPE } from '../../pubsub/common/publishing.ts'
import type { Reader, RouteExplanation } from '../../pubsub/core/explain.ts'
import { authorityToPublish } from './authority.ts'
import { characteristicsFor, formatFor, orderingChoice } from './explain.ts'
import type { TransportChoice } from './transport.ts'
import type { ExplainComponents, Explanation } from './types.ts'

/** `size` is the encoded payload size. Throws `ERR_INVALID_TOPIC`. */
export function explainPublication(
  components: ExplainComponents,
  message: Partial<Message> & { data: unknown },
  topic: string,
  size: number
): Explanation {
  const { host, messageBuilder, overlay } = components
  const type = message.type ?? PUBLISHED_TYPE
  const ordering = orderingChoice(components, { ...message, routing: { ...message.routing, topic } }, topic, type)
  const unordered = components.pubsub.explain(topic)
  const isReplicated = message.guarantee?.replicated === true
  let route = unordered
  if (isReplicated) route = inTopicsGroup(components, unordered)
  else if (ordering.chosen === 'total') route = inGroup(components, unordered, message.guarantee?.group)
  const { path, runnersUp, readers } = route
  const { format, compression } = messageBuilder.explainForAll(message, size)
  const isHeard = readers.some(({ peer }) => peer !== host.peer) || path.chosen === 'gossip' || isReplicated
  return {
    sent: undefined,
    pattern: { chosen: 'publish-subscribe', reason: 'a message to a topic' },
    characteristics: { ...characteristicsFor(message, type), delivery: 'at-most-once' },
    guarantee: guaranteeOf(readers),
    ordering,
    coordination: { chosen: 'none', reason: 'publications are not coordinated' },
    format: formatFor(message.data, size, format),
    compression,
    lane: { chosen: 'normal', reason: 'all publications share one lane, regardless of priority' },
    transport: publicationTransport(components, path.chosen, readers),
    route: path,
    authority: authorityToPublish(components, { ...message, type }, topic, host.peer, isHeard),
    overlay: overlay.explain(),
    member: undefined,
    runnersUp: [],
    publication: { topic, hosts: new Set(readers.map(({ peer }) => peer)).size, readers, runnersUp }
  }
}

/** Explains a totally ordered route. The unordered route becomes the runner-up. */
function inGroup(
  { groupFor, membership }: ExplainComponents,
  { path, readers }: RouteExplanation,
  named: string | undefined
): RouteExplanation {
  const group = groupFor(named === undefined ? undefined : { name: named }, true)!
  const entry = groupEntry(group)
  const reasonFor = (peer: string): string =>
    membership.member(peer)?.entries.has(entry) === false
      ? `not delivered: the node has not opened the group ${group}`
      : `it reads the log of the group ${group}`
  return {
    path: {
      chosen: 'group',
      reason: `subscribers read it in total order from the log of the group ${group}`
    },
    runnersUp: [{ chosen: path.chosen, reason: `without total order: ${path.reason}` }],
    readers: readers.map((reader) => ({ ...reader, path: 'group', reason: reasonFor(reader.peer) }))
  }
}

/** Explains the route of a replicated publication. The route without replication becomes the runner-up. */
function inTopicsGroup({ hasControlPlane }: ExplainComponents, { path, readers }: RouteExplanation): RouteExplanation {
  const stored = `a majority of the control plane stores it in the group ${TOPICS_GROUP}`
  const missing = hasControlPlane() ? '' : '; this node sees no control plane, so publishing would fail'
  const readerOf = (reader: Reader): Reader =>
    reader.delivery === 'at-least-once'
      ? { ...reader, path: 'group', reason: `it fetches from the leader of the group ${TOPICS_GROUP}` }
      : { ...reader, reason: `once it is stored: ${reader.reason}` }
  return {
    path: { chosen: 'group', reason: stored + missing },
    runnersUp: [{ chosen: path.chosen, reason: `without replication: ${path.reason}` }],
    readers: readers.map(readerOf)
  }
}

/** The weakest guarantee that a known subscription has. */
function guaranteeOf(readers: readonly Reader[]): Choice<string> {
  const nodesWith = (guarantee: Reader['delivery']): number =>
    new Set(readers.filter(({ delivery }) => delivery === guarantee).map(({ peer }) => peer)).size
  const [unreliable, reliable] = [nodesWith('at-most-once'), nodesWith('at-least-once')]
  if (unreliable === 0)
    return { chosen: 'at-least-once', reason: 'the default for subscriptions; no known subscriber requests less' }
  const others = reliable === 0 ? '' : `; at-least-once on ${plural(reliable, 'node')}`
  return { chosen: 'at-most-once', reason: `requested by subscribers on ${plural(unreliable, 'node')}${others}` }
}

/** The transport that a publication uses on `path`. */
export function publicationTransport(
  { host, overlay }: ExplainComponents,
  path: PublishPath,
  readers: readonly Reader[]
): TransportChoice {
  const only = (chosen: string, reason: string): TransportChoice => ({ chosen, reason, runnersUp: [] })
  if (path === 'local') return only('local', 'it does not leave this node')
  if (path === 'group') return only('raft', 'the group commits it before any subscriber gets it')
  if (path === 'gossip') {
    const chosen = overlay.type === 'full-mesh' ? 'gossipsub' : 'plumtree'
    return only(chosen, `the broadcast protocol of the ${overlay.type} overlay`)
  }
  const others = readers.filter(({ peer }) => peer !== host.peer)
  const open = new Set(others.map(({ peer }) => host.transportTo(peer) ?? 'tcp'))
  if (open.size === 0) return only('none', 'none of the subscribing nodes is still known')
  return only([...open].sort().join(', '), 'the open connections to the subscribing nodes')
}
