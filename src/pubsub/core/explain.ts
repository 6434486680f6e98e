/** Builds the `explain` result for a topic. */

import type { Choice } from '../../base/core/choice.ts'
import type { PublishPath } from '../../base/core/topic.ts'
import type { PeerInterest } from './interest.ts'
import { type Route, type RouteLimits, servedByChannel } from './route.ts'

/** A node that subscribes to a topic, and how publications reach it. */
export interface Reader {
  peer: string
  /** The number of matching subscriptions on the node. */
  subscribers: number
  delivery: 'at-most-once' | 'at-least-once'
  path: PublishPath
  reason: string
}

/** The path that the topic's next message would take, and the reason. */
export interface RouteExplanation {
  path: Choice<PublishPath>
  /** The alternative path and why it was not chosen. */
  runnersUp: Choice<PublishPath>[]
  /** One entry for each known node and delivery guarantee. */
  readers: Reader[]
}

/** The readers of a topic, as the ways report them. */
export interface ReaderLists {
  /** Subscriptions on this node. */
  readonly local: Reader[]
  /** Subscriptions on other nodes. */
  readonly remote: Reader[]
  /** Members of queue groups, on any node. */
  readonly members: Reader[]
}

export function atMostOnceReaders(route: Route): Reader[] {
  return route.interested.map((interest) => readerOf(route, interest))
}

export function reliableReaders(interested: readonly PeerInterest[]): Reader[] {
  const reason = 'at-least-once delivery goes over its link, and continues from the log if it falls behind'
  return interested.map(({ peer, subscribers }) => ({
    peer,
    subscribers,
    delivery: 'at-least-once',
    path: 'direct',
    reason
  }))
}

/** `partial` is true if the membership view is incomplete. */
export function explainRoute(
  route: Route,
  { local, remote, members }: ReaderLists,
  partial: boolean,
  limits: RouteLimits
): RouteExplanation {
  const served = servedByChannel(route.interested, route.channel).length
  const readers = [...local, ...remote, ...members]
  if (route.broadcast) {
    const why = partial
      ? 'would miss subscribers that this node does not know'
      : `would send a copy to each of ${hostsOf(served)}`
    return {
      path: { chosen: 'gossip', reason: broadcastReason(route, served, partial, limits) },
      runnersUp: [{ chosen: 'direct', reason: why }],
      readers
    }
  }
  if (remote.length === 0 && members.some(({ path }) => path === 'direct')) {
    const reason = 'over the link to one member of each queue group'
    return { path: { chosen: 'direct', reason }, runnersUp: [], readers }
  }
  if (remote.length === 0) {
    return { path: { chosen: 'local', reason: 'no other host is known to want it' }, runnersUp: [], readers }
  }
  const hosts = new Set(remote.map(({ peer }) => peer)).size
  const above = `needs more than ${hostsOf(limits.directFanout)} on channel ${route.channel}, which has ${served}`
  return {
    path: {
      chosen: 'direct',
      reason:
        hosts === 1 ? 'over the link to the only subscribed host' : `over links, one copy for each of ${hosts} hosts`
    },
    runnersUp: [{ chosen: 'gossip', reason: above }],
    readers
  }
}

function broadcastReason(
  { channel }: Route,
  served: number,
  partial: boolean,
  { directFanout, hysteresis }: RouteLimits
): string {
  if (partial) return `on channel ${channel}: the membership view is partial, so there may be unknown subscribers`
  const many = `on channel ${channel}, which serves ${hostsOf(served)}`
  if (served > directFanout) return `${many}: more than ${directFanout}`
  return `${many}: the count was above ${directFanout}, and must fall to ${Math.floor(directFanout * hysteresis)} to return to links`
}

function readerOf({ broadcast, channel }: Route, { peer, subscribers, linked, channels }: PeerInterest): Reader {
  const reader = { peer, subscribers, delivery: 'at-most-once' } as const
  if (!broadcast) return { ...reader, path: 'direct', reason: 'one copy over its link' }
  if (linked)
    return { ...reader, path: 'direct', reason: 'over its link, because a subscription there applies backpressure' }
  if (channels.has(channel)) return { ...reader, path: 'gossip', reason: `it has joined channel ${channel}` }
  return { ...reader, path: 'direct', reason: `over its link, because it has not joined channel ${channel}` }
}

function hostsOf(count: number): string {
  return count === 1 ? '1 host' : `${count} hosts`
}
