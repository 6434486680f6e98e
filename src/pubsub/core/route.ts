/** Chooses between direct links and a broadcast channel for a topic. */

import type { PeerInterest } from './interest.ts'

/** The route of a topic. `broadcast` is true if it uses a broadcast channel. */
export interface Route {
  broadcast: boolean
  channel: number
  /** All subscribed peers. */
  interested: readonly PeerInterest[]
  /** The peers served over links: all of them on the direct path, otherwise those that the channel does not serve. */
  linked: Targets
  /** The peers served by the channel. Empty on the direct path. */
  gossiped: readonly string[]
  subscribers: number
}

/** The state of what a way keeps for a topic's absent subscribers. Undefined if it has none. */
export type AbsentBacklog = 'open' | 'full' | undefined

/** An interned set of peers, so that batches can compare targets by identity. */
export interface Targets {
  readonly peers: readonly string[]
}

export interface RouteLimits {
  /** The maximum number of peers served over links before a topic is broadcast. */
  directFanout: number
  /** Hysteresis: a topic returns to links only at this fraction of `directFanout`. */
  hysteresis: number
}

/**
 * Prefers links, which have flow control and send no duplicates. Chooses the channel if it would serve more than
 * `directFanout` peers, or if the membership view is partial and may omit subscribers.
 */
export function chooseRoute(
  interested: readonly PeerInterest[],
  channel: number,
  before: boolean,
  partial: boolean,
  limits: RouteLimits,
  intern: (peers: string[]) => Targets
): Route {
  const served = servedByChannel(interested, channel)
  const bound = before ? limits.directFanout * limits.hysteresis : limits.directFanout
  const broadcast = partial || served.length > bound
  const linked = broadcast ? interested.filter((peer) => peer.linked || !peer.channels.has(channel)) : interested
  return {
    broadcast,
    channel,
    interested,
    linked: intern(linked.map((peer) => peer.peer)),
    gossiped: broadcast ? served.map((peer) => peer.peer) : [],
    subscribers: interested.reduce((total, peer) => total + peer.subscribers, 0)
  }
}

/** The peers that the channel can serve. */
export function servedByChannel(interested: readonly PeerInterest[], channel: number): PeerInterest[] {
  return interested.filter((peer) => !peer.linked && peer.channels.has(channel))
}
