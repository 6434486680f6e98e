/** Opens a subscription that publishers push to: it is indexed by pattern and announced through membership. */

import { channelOfPattern } from '../../base/core/topic.ts'
import { deliveryOf } from '../common/options.ts'
import type { LocalSubscriptions, Offered } from '../subscription/local-subscriptions.ts'
import type { OpenSubscription } from '../subscription/open-subscription.ts'
import type { Subscribed, SubscribeRequest, WayContext } from '../way.ts'

/** Keeps this node in the broadcast channels that its subscriptions need. */
export interface Channels {
  need(channel: number): void
  release(channel: number): void
  countWildcard(change: 1 | -1): void
}

export interface AnnouncedKind<S extends OpenSubscription & Offered> {
  readonly channels: Channels
  readonly index: LocalSubscriptions<S>
  create(request: SubscribeRequest): S
  /** Receives the announcement number of the pattern. */
  numbered?(subscription: S, number: number): void
}

export function openAnnounced<S extends OpenSubscription & Offered>(
  { announcer, routes }: Pick<WayContext, 'announcer' | 'routes'>,
  request: SubscribeRequest,
  { channels, index, create, numbered }: AnnouncedKind<S>
): Subscribed {
  const { pattern, options } = request
  const delivery = deliveryOf(options)
  const interest = { pattern, delivery, linked: delivery === 'at-most-once' && options.overflow === 'reject' }
  const channel = channelOfPattern(pattern)
  let isAnnounced = false
  const closed = (): void => {
    index.remove(subscription)
    routes.invalidate()
    if (channel !== undefined) channels.release(channel)
    else if (delivery === 'at-most-once') channels.countWildcard(-1)
    if (isAnnounced) announcer.remove(interest)
    request.closed(subscription)
  }
  const subscription: S = create({ ...request, closed })
  index.add(subscription)
  routes.invalidate()
  if (channel !== undefined) channels.need(channel)
  else if (delivery === 'at-most-once') channels.countWildcard(1)
  const announce = async (): Promise<void> => {
    subscription.signal.throwIfAborted()
    isAnnounced = true
    const added = announcer.add(interest, subscription.signal)
    numbered?.(subscription, announcer.number(interest))
    await added
  }
  return { subscription, announce }
}
