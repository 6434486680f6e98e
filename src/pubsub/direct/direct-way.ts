/** The direct way: at-most-once batches over the link to each subscribed peer. */

import { DeliveryPath } from '../../../protocols/causality/constants.ts'
import { decodeAsked, encodeAcknowledgement } from '../../../protocols/publish-subscribe/codec.ts'
import { FRAME } from '../../../protocols/publish-subscribe/constants.ts'
import type { Link } from '../../links/types.ts'
import type { Publication } from '../common/publication.ts'
import { atMostOnceReaders } from '../core/explain.ts'
import type { Route } from '../core/route.ts'
import type { Way, WayContext, WaySender } from '../way.ts'
import { DirectPublisher } from './direct-publisher.ts'

export function createDirectWay({ outbound, stats, arrivals, local, batchListeners, compactFrames }: WayContext): Way {
  const batches = new DirectPublisher(outbound, stats)
  const sender: WaySender<Route> = {
    name: 'direct',
    targets: (_topic, route) => (!route.broadcast && route.interested.length > 0 ? route : undefined),
    canTake: (route) => batches.canTake(route.linked),
    add(route, publication) {
      batches.add(route.linked, publication.topic, publication, publication.stamp, publication.tokens?.once)
      record(route, publication)
    },
    flush: () => batches.flush(),
    subscribers: (route) => route.subscribers,
    explain: (route, { remote }) => void remote.push(...atMostOnceReaders(route)),
    causal: {
      path: DeliveryPath.link,
      peers: (route) => route.linked.peers,
      beginRun: (_route, { topic }, version) => batches.beginRun(topic, version),
      extendRun(route, publication, version) {
        const isAdded = batches.extendRun(route.linked, publication.topic, publication, version)
        if (isAdded) record(route, publication)
        return isAdded
      }
    }
  }

  /** Returns the number of local subscriptions reached. */
  const receive = (link: Link, batch: Uint8Array): number => {
    const heads = compactFrames.admit(link, batch)
    let reached = arrivals.batch(DeliveryPath.link, link.peer, batch, local, heads)
    for (const listener of batchListeners) reached += listener(link.peer, batch, heads)
    return reached
  }

  return {
    senders: [sender],
    frames: {
      [FRAME.messages]: (link, body) => void receive(link, body),
      [FRAME.asked]: (link, body) => {
        const { token, batch } = decodeAsked(body)
        const subscribers = receive(link, batch)
        link.send(FRAME.acknowledgement, encodeAcknowledgement({ token, subscribers }), false)
      }
    }
  }
}

function record(route: Route, publication: Publication): void {
  publication.path = 'direct'
  publication.remote += route.subscribers
}
