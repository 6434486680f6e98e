/** Lets calls wait while the only hosts of an agent are reconnecting. */

import type { WaitBounds } from '../base/deadline.ts'
import type { Clock, Timer } from '../base/ports.ts'
import type { ReconnectionEvent, Reconnections } from '../links/resumption/reconnections.ts'
import { fits, only, type RouteConstraints } from './core/route-constraints.ts'
import type { Router } from './core/router.ts'
import { reconnectingError } from './errors.ts'
import type { AgentChange } from './events.ts'
import { HostWaiters } from './host-waiters.ts'

export interface AbsentHostsComponents {
  readonly clock: Clock
  readonly router: Pick<Router, 'group'>
  readonly reconnections: Reconnections
  /** The ms that a host has after its return to announce its agents again. */
  readonly announceTimeout: number
}

interface AbsentHost {
  /** The instances of each name that the router has lost. */
  readonly agents: Map<string, Set<string>>
  /** Runs once the host is back. */
  expiry?: Timer
}

export class AbsentHosts {
  readonly #components: AbsentHostsComponents
  readonly #hosts = new Map<string, AbsentHost>()
  readonly #waiters: HostWaiters
  #isCheckDue = false

  constructor(components: AbsentHostsComponents) {
    this.#components = components
    this.#waiters = new HostWaiters(components.clock)
    components.reconnections.subscribe((event) => this.#peerChanged(event))
  }

  #peerChanged({ kind, peer }: ReconnectionEvent): void {
    const { clock, announceTimeout } = this.#components
    const host = this.#hosts.get(peer)
    host?.expiry?.cancel()
    if (kind === 'peer-gone') this.#hosts.delete(peer)
    else if (kind === 'peer-reconnected' && host !== undefined)
      host.expiry = clock.after(announceTimeout, () => this.#hosts.delete(peer))
    this.#checkSoon()
  }

  agentChanged({ kind, name, instance, peer }: AgentChange): void {
    if (kind === 'agent-up') {
      this.#hosts.get(peer)?.agents.get(name)?.delete(instance)
      if (this.#hosts.size + this.#components.reconnections.size > 0) this.#checkSoon()
    } else if (kind === 'agent-down' && this.#components.reconnections.isReconnecting(peer)) {
      const host = this.#hosts.get(peer) ?? { agents: new Map() }
      host.agents.set(name, (host.agents.get(name) ?? new Set()).add(instance))
      this.#hosts.set(peer, host)
    }
  }

  /** A host may announce thousands of agents at once. */
  #checkSoon(): void {
    if (this.#isCheckDue) return
    this.#isCheckDue = true
    queueMicrotask(() => {
      this.#isCheckDue = false
      this.#waiters.checkAll()
    })
  }

  /** The reconnecting hosts with a matching instance. Empty if another host has one. */
  awaited(name: string, constraints: RouteConstraints | undefined): string[] {
    const { router, reconnections } = this.#components
    if (this.#hosts.size + reconnections.size === 0) return []
    const group = router.group(name)
    const members = (group && constraints && only(group, constraints))?.members ?? [...(group?.members() ?? [])]
    const peers = members.filter((member) => fits(member, constraints)).map(({ target }) => target.locality.peer)
    if (!peers.every((peer) => reconnections.isReconnecting(peer))) return []
    for (const [peer, { agents }] of this.#hosts) {
      const instances = agents.get(name)
      if (!instances?.size || (constraints?.peer ?? peer) !== peer) continue
      if (constraints?.instance === undefined || instances.has(constraints.instance)) peers.push(peer)
    }
    return peers
  }

  /** A matching agent that has left the router, and whose hosts are `awaited`. */
  find(matches: (name: string) => boolean): string | undefined {
    const names = this.#hosts.values().flatMap(({ agents }) => agents.keys())
    return names.find((name) => matches(name) && this.awaited(name, undefined).length > 0)
  }

  /** Resolves once no host is `awaited`. Rejects with `ERR_NO_RESPONDERS` at the timeout. */
  wait(name: string, constraints: RouteConstraints | undefined, bounds: WaitBounds): Promise<void> {
    const mustWait = (): boolean => {
      const peers = this.awaited(name, constraints)
      for (const peer of peers) this.#components.reconnections.hasten(peer)
      return peers.length > 0
    }
    // Calls with different keys share a queue if they wait for the same hosts.
    const key = JSON.stringify([name, constraints?.peer, constraints?.instance, this.awaited(name, constraints).sort()])
    return this.#waiters.wait(key, mustWait, bounds, () => reconnectingError(name))
  }

  stop(): void {
    for (const { expiry } of this.#hosts.values()) expiry?.cancel()
    this.#waiters.stop()
  }
}
