/** Builds the routing table and name resolver from the node's options and components. */

import type { Limits } from '../base/limits.ts'
import type { Directory } from '../directory/types.ts'
import type { LinkTable } from '../links/link-table.ts'
import type { MembershipDriver } from '../membership/driver.ts'
import type { FeatureContext } from '../telemetry/feature-context.ts'
import { AbsentHosts } from './absent-hosts.ts'
import type { CircuitEvent } from './core/circuit-breaker.ts'
import type { EjectionEvent } from './core/outlier-detector.ts'
import { Router } from './core/router.ts'
import type { AgentChange, PeerEvent } from './events.ts'
import { ForeignTable } from './foreign-hosts.ts'
import { PlacedHosts } from './placed-hosts.ts'
import { Resolver } from './resolver.ts'
import { type Claims, RouteSync } from './route-sync.ts'

interface Config {
  region: string | undefined
  zone: string | undefined
  limits: Limits
}

interface Components extends FeatureContext<AgentChange | PeerEvent | CircuitEvent | EjectionEvent> {
  membership: MembershipDriver
  links: Pick<LinkTable, 'reconnections'>
  directory: Directory
  /** Decides which hosts may offer an agent name. */
  claims: Claims
  /** Whether the peer may be a voter of the control plane. */
  mayVote: (peer: string) => boolean
}

interface RoutingServices {
  router: Router
  routeSync: RouteSync
  foreign: ForeignTable
  resolver: Resolver
  placedHosts: PlacedHosts
  absentHosts: AbsentHosts
  /** Checks all routes again. Call it when the access rules change. */
  reviewRoutes: () => void
}

/** Creates the routing table, the services that fill it, and the resolver of agent names. */
export function createRouting({ region, zone, limits }: Config, components: Components): RoutingServices {
  const { host, clock, rng, counters, emit, membership, claims } = components
  const self = { peer: host.peer, region, zone }
  const router = new Router({ self, random: () => rng.random(), events: { push: emit }, defer: queueMicrotask })
  const placedHosts: PlacedHosts = new PlacedHosts({
    ...components,
    router,
    mayHost: (name, peer) => claims.mayHost(name, peer),
    widen: (name) => resolver.widen(name)
  })
  const { reconnections } = components.links
  reconnections.onPathReplaced = (peer) => router.pathReplaced(peer, clock.monotonic())
  const absentHosts = new AbsentHosts({
    ...components,
    self: host.peer,
    router,
    reconnections,
    announceTimeout: limits.failureTimeout,
    resumeTimeout: limits.resumeTimeout
  })
  const changed = (event: AgentChange | PeerEvent, operations?: ReadonlySet<number>): void => {
    if ('instance' in event) absentHosts.agentChanged(event, operations)
    emit(event)
    if (event.kind === 'agent-up') placedHosts.check(event.name)
  }
  const routeSync = new RouteSync(membership, router, clock, changed, claims)
  const foreign = new ForeignTable(router, emit, claims, clock)
  const resolver = new Resolver({
    ...components,
    router,
    foreign,
    placedHosts,
    absentHosts,
    reconnections,
    resolveTimeout: limits.resolveTimeout,
    unauthorizedHosts: (name) => routeSync.unauthorizedHosts(name),
    throttled: () => void counters.throttled++
  })
  const reviewRoutes = (): void => {
    routeSync.review()
    foreign.review()
    resolver.review()
  }
  return { router, routeSync, foreign, resolver, placedHosts, absentHosts, reviewRoutes }
}
