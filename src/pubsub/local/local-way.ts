/** The local way: delivery to the subscriptions on the publishing node. It also opens at-most-once subscriptions. */

import type { WayName } from '../common/publication.ts'
import type { Reader } from '../core/explain.ts'
import type { Consumer } from '../core/waits.ts'
import type { LocalSubscriptions, Offered } from '../subscription/local-subscriptions.ts'
import { LocalSubscription } from '../subscription/subscription.ts'
import type { Way, WayContext, WaySender } from '../way.ts'
import { type Channels, openAnnounced } from './announced-subscription.ts'

export function createLocalWay(context: WayContext, channels: Channels) {
  const { local, reliableLocal } = context
  return {
    senders: [
      localSender(context, 'local', 'at-most-once', local),
      localSender(context, 'reliable-local', 'at-least-once', reliableLocal)
    ],
    subscribe: (request) =>
      openAnnounced(context, request, { channels, index: local, create: (own) => new LocalSubscription(own, context) })
  } satisfies Way
}

/** Its targets are the topic, because a cached list would keep closed subscriptions alive. */
function localSender<S extends Offered & Consumer>(
  { self, stats }: WayContext,
  name: WayName,
  delivery: Reader['delivery'],
  subscriptions: LocalSubscriptions<S>
): WaySender<string> {
  return {
    name,
    targets: (topic) => (subscriptions.size > 0 && subscriptions.matching(topic).length > 0 ? topic : undefined),
    canTake(topic, { forced }) {
      for (const subscription of subscriptions.matching(topic)) if (subscription.appliesBackpressure) return forced
      return true
    },
    obstacles: (topic) => subscriptions.matching(topic).filter(({ appliesBackpressure }) => appliesBackpressure),
    add(topic, publication) {
      const reached = subscriptions.deliver(self, topic, publication.keep(), false, publication.head)
      publication.local += reached
      stats.delivered += reached
    },
    subscribers: (topic) => subscriptions.matching(topic).length,
    explain(topic, { local }) {
      const subscribers = subscriptions.matching(topic).length
      local.push({ peer: self, path: 'local', reason: 'the subscription is on this node', subscribers, delivery })
    }
  }
}
