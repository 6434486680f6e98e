/** The reliable way: at-least-once delivery over one numbered stream to each subscribed peer. */

import { DeliveryPath } from '../../../protocols/causality/constants.ts'
import { decodeStreamAck } from '../../../protocols/publish-subscribe/codec.ts'
import { FRAME } from '../../../protocols/publish-subscribe/constants.ts'
import { reliableReaders } from '../core/explain.ts'
import { type Channels, openAnnounced } from '../local/announced-subscription.ts'
import type { LogManager } from '../log/log-manager.ts'
import { Backpressure } from '../subscription/backpressure.ts'
import { ReliableSubscription } from '../subscription/reliable-subscription.ts'
import type { Subscribed, SubscribeRequest, Way, WayContext, WaySender } from '../way.ts'
import { ReliablePublisher, type ReliableRoute } from './reliable-publisher.ts'
import { ReliableReceiver } from './reliable-receiver.ts'

export interface ReliableWay extends Way {
  readonly publisher: Pick<ReliablePublisher, 'retains' | 'unreceived'>
  readonly receiver: Pick<ReliableReceiver, 'replica' | 'fallback'>
  subscribe(request: SubscribeRequest): Subscribed
}

/** Gaps in a stream are filled from `logs`. */
export function createReliableWay(context: WayContext, logs: LogManager, channels: Channels): ReliableWay {
  const { membership, clock, codec, limits, admission, coalescer, reliableLocal: local, emit } = context
  const resume = () => context.publisher.pump()
  const epoch = membership.self.incarnation
  const publisher = new ReliablePublisher({ ...context, epoch, log: () => logs.log, resume })
  // This backpressure affects only the streams, and lasts for as long as the subscriptions make progress.
  const pressure = new Backpressure(clock, limits.retention, emit, () => {
    receiver.relieved()
    resume()
  })
  const receiver = new ReliableReceiver({
    ...context,
    local,
    pressure,
    publishers: limits.publishers,
    createReplica: (incarnation, base) => logs.streamReplica(incarnation, base),
    lost: (publisher, packets) => emit({ kind: 'lost', publisher, channel: undefined, packets }),
    repair: (subscription, gap) => logs.repair(subscription, gap)
  })

  const subscribe = (request: SubscribeRequest): Subscribed => {
    const { pattern, options, owner, left } = request
    if (local.size === 0) receiver.forget()
    const components = { codec, emit, clock, pressure, coalescer, admission, left }
    return openAnnounced(context, request, {
      channels,
      index: local,
      create: (closed) => new ReliableSubscription(pattern, options, request.limits, owner, { ...components, closed }),
      numbered: (subscription, number) => {
        subscription.interest = number
      }
    })
  }

  return {
    publisher,
    receiver,
    subscribe,
    senders: [reliableSender(context, publisher)],
    frames: { [FRAME.numbered]: (link, body) => receiver.frame(link, body) },
    controlFrames: { [FRAME.taken]: ({ peer }, body) => publisher.acknowledged(peer, decodeStreamAck(body)) },
    peers: {
      up: (peer, began) => receiver.repair.up(peer, began),
      down: (peer, _mayReturn, reason, witnessed) => receiver.repair.down(peer, reason, witnessed),
      away: (peer) => publisher.away(peer),
      back: (peer) => publisher.back(peer),
      wanted: (peer, number, first) => publisher.wanted(peer, number, first),
      unwanted: (peer) => publisher.forget(peer)
    },
    missed(peer, notice) {
      if (notice.reader === 0 && notice.queue === '') receiver.missed(peer, notice)
    },
    linkWritable: () => publisher.pump(),
    linkClosed(link) {
      receiver.closed(link)
      if (link.direction === 'outbound') publisher.unlinked(link.peer)
    },
    drain: () => publisher.unconfirmed,
    stop() {
      pressure.stop()
      publisher.stop()
      receiver.repair.stop()
      receiver.fallback.stop()
    }
  }
}

function reliableSender({ view }: WayContext, publisher: ReliablePublisher): WaySender<ReliableRoute> {
  return {
    name: 'reliable',
    targets: (topic) => publisher.route(topic),
    canTake: (route) => publisher.open(route),
    add(route, publication) {
      const { topic, bytes, stamp, causalNumber, sequence, tokens } = publication
      publisher.add(route, topic, bytes, stamp, causalNumber, sequence, tokens?.reliable)
      publication.remote += route.subscribers
      if (publication.path === 'local' && route.subscribers > 0) publication.path = 'direct'
    },
    flush: () => publisher.flush(),
    subscribers: (route) => route.subscribers,
    explain: ({ topic }, { remote }) => void remote.push(...reliableReaders(view.reliableOf(topic))),
    causal: { path: DeliveryPath.reliable, peers: (route) => route.peers }
  }
}
