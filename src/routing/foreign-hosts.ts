/** Adds external hosts, reached through gateways, to the routing table. */

import { RoundTripFilter } from '../base/core/round-trip.ts'
import type { Clock } from '../base/ports.ts'
import type { Router } from './core/router.ts'
import type { AgentChange } from './events.ts'
import type { ForeignHost } from './foreign-types.ts'
import type { AgentLocation, Claims } from './route-sync.ts'

/** An external host has one placeholder instance per agent, and picks the real instance itself. */
export const FOREIGN_INSTANCE = 'foreign'

interface ForeignEntry {
  host: ForeignHost
  readonly agents: Set<string>
  readonly roundTrip: RoundTripFilter
}

/** Gateways report their hosts here. An agent that a host has not announced is reachable only by naming that host. */
export class ForeignTable {
  readonly #hosts = new Map<string, ForeignEntry>()
  readonly #router: Router
  readonly #emit: (event: AgentChange) => void
  readonly #claims: Claims
  readonly #clock: Clock

  constructor(router: Router, emit: (event: AgentChange) => void, claims: Claims, clock: Clock) {
    this.#clock = clock
    this.#claims = claims
    this.#router = router
    this.#emit = emit
  }

  /** Returns undefined for nodes of the mesh. */
  at(peer: string): ForeignHost | undefined {
    return this.#hosts.size === 0 ? undefined : this.#hosts.get(peer)?.host
  }

  /** Makes the host reachable by name. A second call replaces it and keeps its announcements. */
  up(host: ForeignHost): void {
    const { peer, region, zone } = host
    const known = this.#hosts.get(peer)
    if (known === undefined) this.#hosts.set(peer, { host, agents: new Set(), roundTrip: new RoundTripFilter() })
    else known.host = host
    this.#router.locate({ peer, region, zone, foreign: true })
  }

  /** Makes the agent routable without naming its host. */
  announce(peer: string, agent: string): void {
    const known = this.#hosts.get(peer)
    if (known === undefined || known.agents.has(agent)) return
    known.agents.add(agent)
    this.#settle(peer, agent)
  }

  /** Rechecks all announcements after the access rules have changed. */
  review(): void {
    for (const [peer, { agents }] of this.#hosts) for (const agent of agents) this.#settle(peer, agent)
  }

  #settle(peer: string, agent: string): void {
    const counts = this.#hosts.get(peer)?.agents.has(agent) === true && !this.#claims.refuses(agent, peer)
    if (counts === (this.#router.group(agent)?.member(peer, FOREIGN_INSTANCE) !== undefined)) return
    if (counts) this.#router.add(agent, peer, FOREIGN_INSTANCE)
    else this.#router.remove(agent, peer, FOREIGN_INSTANCE)
    this.#emit({ kind: counts ? 'agent-up' : 'agent-down', name: agent, instance: FOREIGN_INSTANCE, peer })
  }

  withdraw(peer: string, agent: string): void {
    if (this.#hosts.get(peer)?.agents.delete(agent) === true) this.#settle(peer, agent)
  }

  /** Reports a round-trip time in ms. Gateways sample rarely, so the first one already counts for the distance. */
  measured(peer: string, rtt: number): void {
    const roundTrip = this.#hosts.get(peer)?.roundTrip
    if (roundTrip === undefined) return
    roundTrip.add(rtt, this.#clock.monotonic())
    this.#router.measured(peer, roundTrip.ms)
  }

  down(peer: string): void {
    for (const agent of [...(this.#hosts.get(peer)?.agents ?? [])]) this.withdraw(peer, agent)
    this.#hosts.delete(peer)
    this.#router.removePeer(peer)
  }

  *locations(name: string | undefined): Iterable<AgentLocation> {
    for (const { host, agents } of this.#hosts.values()) {
      const { peer, region, zone } = host
      for (const agent of agents) {
        if ((name !== undefined && agent !== name) || !this.#claims.mayHost(agent, peer)) continue
        yield { name: agent, instance: FOREIGN_INSTANCE, peer, host: peer, region, zone, local: false }
      }
    }
  }
}
