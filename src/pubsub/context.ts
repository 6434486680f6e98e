/** Creates the components that all ways share. */

import { FRAME } from '../../protocols/publish-subscribe/constants.ts'
import { encodeMissed } from '../../protocols/publish-subscribe/missed-codec.ts'
import { Coalescer } from '../telemetry/coalesce.ts'
import { Acknowledgements } from './common/acknowledgements.ts'
import { CompactFrames } from './common/compact-frames.ts'
import { IncidentReporter } from './common/incident-reporter.ts'
import { DEFAULT_LIMITS } from './common/limits.ts'
import { PublisherLinks } from './common/publisher-links.ts'
import { emptyStats } from './common/stats.ts'
import { SteadyClock } from './common/steady-clock.ts'
import { Transit } from './common/transit.ts'
import type { PubSubComponents } from './common/types.ts'
import { InterestAnnouncer } from './interest/interest-announcer.ts'
import { InterestView } from './interest/interest-view.ts'
import { PeerClocks } from './interest/peer-clocks.ts'
import { Rendezvous, type RendezvousComponents } from './interest/rendezvous.ts'
import { Publisher } from './publisher.ts'
import { Backpressure } from './subscription/backpressure.ts'
import { LocalSubscriptions, SubscriptionIndex } from './subscription/local-subscriptions.ts'
import { PublicationDispatcher } from './subscription/publication-dispatcher.ts'
import { TopicRoutes, type TopicRoutesComponents } from './topic-routes.ts'
import type { WayContext } from './way.ts'

/** How the shared components reach the ways, which are created after them. */
export interface ContextPorts extends Pick<TopicRoutesComponents, 'senders' | 'switched'> {
  readonly stopped: AbortSignal
  readonly rendezvous: Pick<RendezvousComponents, 'hasPublished' | 'channels' | 'released' | 'unserved'>
  linkWritable(): void
}

export function createContext(components: PubSubComponents, ports: ContextPorts): WayContext {
  const { membership, links, host, clock, codec, order, emit, admission } = components
  const { stopped } = ports
  const self = host.peer
  const limits = { ...DEFAULT_LIMITS, ...components.limits }
  const stats = emptyStats()
  const coalescer = new Coalescer(clock)
  const incidents = new IncidentReporter(components, stats, coalescer)
  const steady = new SteadyClock(clock)
  const view = new InterestView(membership, steady, admission, links.reconnections)
  const transit: Transit = new Transit({
    ...components,
    isAbsent: view.isAbsent,
    outboundLink: (peer) => outbound.linkTo(peer)
  })
  const routes = new TopicRoutes({ ...ports, transit, view, clock, limits, order })
  const rendezvous = new Rendezvous({
    ...components,
    ...ports.rendezvous,
    view,
    cachedTopics: limits.topics,
    refused: (peer) => incidents.refused(peer, 'too-many-patterns')
  })
  const outbound = new PublisherLinks(links, clock, limits.stall, {
    isAbsent: view.isAbsent,
    writable: ports.linkWritable,
    dropped: (peer, reason) => incidents.undelivered(peer, reason)
  })
  const pressure: Backpressure = new Backpressure(clock, limits.stall, emit, () => publisher.pump())
  const publisher = new Publisher({
    self,
    clock,
    membership,
    codec,
    order,
    limits,
    stats,
    view,
    routes,
    rendezvous,
    transit
  })
  return {
    ...components,
    ...{ self, limits, stats, coalescer, incidents, stopped, view, routes, publisher },
    announcer: new InterestAnnouncer(membership, clock, stopped),
    rendezvous,
    outbound,
    transit,
    steady,
    peerClocks: new PeerClocks({ self, clock, steady, view, outbound, transit }),
    sendMissed: (peer, notice) => view.knows(peer) && outbound.signal(peer, FRAME.missed, encodeMissed(notice)),
    acknowledgements: new Acknowledgements(transit),
    compactFrames: new CompactFrames(),
    arrivals: new PublicationDispatcher(order, stats, admission, (peer) => incidents.overtaken(peer)),
    local: new LocalSubscriptions(limits.topics),
    reliableLocal: new SubscriptionIndex(limits.topics),
    pressure
  }
}
