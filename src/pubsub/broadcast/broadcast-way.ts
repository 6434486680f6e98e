/** The broadcast way: at-most-once delivery to a large or partly unknown audience, in signed packets on a channel. */

import { DeliveryPath } from '../../../protocols/causality/constants.ts'
import { decodeRepair, decodeSkip, encodeSync } from '../../../protocols/publish-subscribe/codec.ts'
import { FRAME, REPAIR_SINCE_KEY } from '../../../protocols/publish-subscribe/constants.ts'
import { atMostOnceReaders } from '../core/explain.ts'
import type { Route } from '../core/route.ts'
import type { Way, WayContext, WaySender } from '../way.ts'
import { BroadcastChannels } from './broadcast-channels.ts'
import { BroadcastPublisher } from './broadcast-publisher.ts'
import { BroadcastReceiver, type Fallback } from './broadcast-receiver.ts'
import { BroadcastWindow } from './broadcast-window.ts'
import { CompactSupport } from './compact-support.ts'
import { ReplayGuard } from './replay-guard.ts'

export interface BroadcastWay extends Way {
  readonly channels: BroadcastChannels
  readonly publisher: Pick<BroadcastPublisher, 'resendTails'>
  readonly receiver: Pick<BroadcastReceiver, 'sync'>
  /**
   * Preserves order when a topic changes between links and broadcast: blocks the topic until receivers confirm the
   * messages on the old path, for at most `limits.stall` ms.
   */
  fence(topic: string, before: Route, after: Route): void
}

export function createBroadcastWay(context: WayContext, fallback: () => Fallback): BroadcastWay {
  const { membership, broadcast, clock, rng, limits, view, outbound, acknowledgements, incidents } = context
  const channels = new BroadcastChannels(membership, broadcast, clock, limits, view)
  const resume = () => context.publisher.pump()
  const window = new BroadcastWindow(limits.windowBytes, limits.acknowledgement, acknowledgements, rng, resume)
  const compact = new CompactSupport(membership)
  membership.set(REPAIR_SINCE_KEY, true)
  const publisher = new BroadcastPublisher({
    ...context,
    window,
    compact,
    epoch: membership.self.incarnation,
    failed: (error) => incidents.undelivered('', (error as { code?: string }).code ?? 'broadcast')
  })
  const replayGuard = new ReplayGuard(clock, limits.recency)
  const receiver = new BroadcastReceiver({ ...context, channels, replayGuard, fallback })
  broadcast.onMessage = (name, bytes) => receiver.relayed(name, bytes)

  const sender: WaySender<Route> = {
    name: 'broadcast',
    targets: (_topic, route) => (route.broadcast ? route : undefined),
    canTake: (route) => window.open && outbound.ready(route.linked.peers),
    add(route, publication) {
      publisher.add(route, publication.topic, publication, publication.stamp, publication.tokens?.once)
      publication.path = 'gossip'
      publication.remote += route.subscribers
    },
    flush: () => publisher.flush(),
    subscribers: (route) => route.subscribers,
    explain: (route, { remote }) => void remote.push(...atMostOnceReaders(route)),
    causal: { path: DeliveryPath.broadcast, peers: (route) => route.linked.peers }
  }

  return {
    channels,
    publisher,
    receiver,
    fence: (topic, before, after) => fence(context, publisher, topic, before, after),
    senders: [sender],
    frames: {
      [FRAME.packet]: ({ peer }, body) => receiver.linked(peer, body),
      [FRAME.skip]: ({ peer }, body) => receiver.skip(peer, decodeSkip(body))
    },
    controlFrames: { [FRAME.repair]: ({ peer }, body) => publisher.repair(peer, decodeRepair(body)) },
    peers: { changed: () => channels.review(), newIncarnation: (peer) => publisher.newIncarnation(peer) },
    open: ({ store }) => replayGuard.open(store),
    stop() {
      compact.stop()
      channels.stop()
      receiver.stop()
      publisher.stop()
    }
  }
}

function fence(context: WayContext, packets: BroadcastPublisher, topic: string, before: Route, after: Route): void {
  const wanted = new Set(after.interested.map(({ peer }) => peer))
  const peers = before.interested.map(({ peer }) => peer).filter((peer) => wanted.has(peer))
  if (peers.length === 0) return
  const { stats, routes, publisher, acknowledgements, outbound, limits } = context
  stats.fences++
  const release = routes.hold(topic)
  publisher.flush()
  const last = before.broadcast ? packets.last(before.channel) : { number: 0, sent: Promise.resolve() }
  void last.sent.then(() => {
    const done = () => {
      release()
      publisher.pump()
    }
    const onAcknowledged = (_peer: string, _subscribers: number, left: number) => left === 0 && done()
    const token = acknowledgements.askFor(limits.stall, peers, onAcknowledged, done)
    outbound.send(peers, FRAME.sync, encodeSync({ token, channel: before.channel, number: last.number }))
  })
}
