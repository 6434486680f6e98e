/** The reliable way: at-least-once delivery over one numbered stream to each subscribed peer. */

import { decodeStreamAck } from '../../../protocols/publish-subscribe/codec.ts'
import { FRAME } from '../../../protocols/publish-subscribe/constants.ts'
import { type Channels, openAnnounced } from '../local/announced-subscription.ts'
import type { LogWay } from '../log/log-way.ts'
import { StreamReplica } from '../log/stream-replica.ts'
import { Backpressure } from '../subscription/backpressure.ts'
import { ReliableSubscription } from '../subscription/reliable-subscription.ts'
import type { Subscribed, SubscribeRequest, Way, WayContext } from '../way.ts'
import { ReliablePublisher } from './reliable-publisher.ts'
import { ReliableReceiver } from './reliable-receiver.ts'

export type ReliableWay = ReturnType<typeof createReliableWay>

/** Gaps in a stream are filled from `logs`. */
export function createReliableWay(context: WayContext, logs: LogWay, channels: Channels) {
  const { membership, clock, limits, reliableLocal: local, emit } = context
  let epoch: number | undefined
  const publisher = new ReliablePublisher({
    ...context,
    log: logs.log,
    // The incarnation changes while the node starts. Subscribers without a stream know only the later one.
    get epoch(): number {
      return (epoch ??= membership.self.incarnation)
    }
  })
  // This backpressure affects only the streams, and lasts for as long as the subscriptions make progress.
  const pressure = new Backpressure(clock, limits.retention, emit, () => {
    receiver.relieved()
    context.publisher.pump()
  })
  const receiver = new ReliableReceiver({
    ...context,
    local,
    pressure,
    createReplica: (incarnation, base) =>
      new StreamReplica(logs.client.replicas, limits.log.replica, incarnation, base),
    lost: (publisher, packets) => emit({ kind: 'lost', publisher, channel: undefined, packets }),
    repair: (subscription, gap) => logs.client.repair(subscription, gap)
  })

  const subscribe = (request: SubscribeRequest): Subscribed => {
    if (local.size === 0) receiver.forget()
    return openAnnounced(context, request, {
      channels,
      index: local,
      create: (own) => new ReliableSubscription(own, { ...context, pressure }),
      numbered: (subscription, number) => {
        subscription.interest = number
      }
    })
  }

  const way: Way = {
    senders: [publisher],
    frames: { [FRAME.numbered]: (link, body) => receiver.frame(link, body) },
    controlFrames: { [FRAME.taken]: ({ peer }, body) => publisher.acknowledged(peer, decodeStreamAck(body)) },
    peers: [receiver, receiver.repair, publisher],
    missed(peer, notice) {
      if (notice.reader === 0 && notice.queue === '') receiver.missed(peer, notice)
    },
    // The causal buffer has room for one window only, so a publisher with messages in it gets no pass.
    consumers: ({ peer, via }) => (via === 'stream' && !context.arrivals.holds(peer) ? pressure.holding(peer) : []),
    linkWritable: () => publisher.pump(),
    linkClosed(link) {
      receiver.closed(link)
      if (link.direction === 'outbound') publisher.unlinked(link.peer)
    },
    drain: () => publisher.unconfirmed,
    unsent: () => publisher.unsent,
    stop() {
      pressure.stop()
      publisher.stop()
      receiver.repair.stop()
      receiver.fallback.stop()
    }
  }
  return { ...way, subscribe, publisher, receiver }
}
