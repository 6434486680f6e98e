/** The local way: opens at-most-once subscriptions, and gives them the publications of their own node. */

import { channelOfPattern } from '../../base/core/topic.ts'
import { LocalSubscription } from '../subscription/subscription.ts'
import type { Subscribed, SubscribeRequest, WayContext, WaySender } from '../way.ts'

/** Keeps this node in the broadcast channels that its subscriptions need. */
export interface Channels {
  need(channel: number): void
  release(channel: number): void
  countWildcard(change: 1 | -1): void
}

export function createLocalWay(context: WayContext, channels: Channels) {
  return {
    sender: localSender(context),
    subscribe: (request: SubscribeRequest) => subscribe(context, channels, request)
  }
}

function subscribe(context: WayContext, channels: Channels, request: SubscribeRequest): Subscribed {
  const { announcer, routes, local } = context
  const { pattern, options } = request
  const isLinked = options.overflow === 'reject'
  const channel = channelOfPattern(pattern)
  let isAnnounced = false
  const closed = (): void => {
    local.remove(subscription)
    routes.invalidate()
    if (channel !== undefined) channels.release(channel)
    else channels.countWildcard(-1)
    if (isAnnounced) announcer.remove(pattern, isLinked)
    request.closed(subscription)
  }
  const subscription: LocalSubscription = new LocalSubscription({ ...request, closed }, context)
  local.add(subscription)
  routes.invalidate()
  if (channel !== undefined) channels.need(channel)
  else channels.countWildcard(1)
  const announce = async (): Promise<void> => {
    subscription.signal.throwIfAborted()
    isAnnounced = true
    await announcer.add(pattern, isLinked, subscription.signal)
  }
  return { subscription, announce }
}

/** Its targets are the topic, because a cached list would keep closed subscriptions alive. */
function localSender({ self, stats, local: subscriptions }: WayContext): WaySender<string> {
  return {
    name: 'local',
    targets: (topic) => (subscriptions.size > 0 && subscriptions.matching(topic).length > 0 ? topic : undefined),
    canTake(topic) {
      for (const subscription of subscriptions.matching(topic)) if (subscription.appliesBackpressure) return false
      return true
    },
    add(topic, publication) {
      const reached = subscriptions.deliver(self, topic, publication.keep(), false, publication.head)
      publication.local += reached
      stats.delivered += reached
    },
    subscribers: (topic) => subscriptions.matching(topic).length,
    explain(topic, { local }) {
      const subscribers = subscriptions.matching(topic).length
      local.push({
        peer: self,
        path: 'local',
        reason: 'the subscription is on this node',
        subscribers,
        delivery: 'at-most-once'
      })
    }
  }
}
