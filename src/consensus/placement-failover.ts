/** Reassigns placed agents whose host has left the mesh. */

import type { Clock } from '../base/ports.ts'
import type { PlacementRecord } from './placement-record.ts'

/** The recorded members. Listing them takes time in the size of the mesh. */
interface Hosts {
  has(peer: string): boolean
  keys(): Iterable<string>
}

export interface PlacementFailoverComponents {
  readonly clock: Clock
  /** Whether the host is alive and has registered the agent, active or not. */
  mayHave(agent: string, peer: string): boolean
  /** Whether the host has finished its drain and left, so that it runs no handler. */
  hasDrained(peer: string): boolean
  /** Called once when an agent's host has left. */
  lost(agent: string, peer: string): void
}

export type PlacementTable = readonly (readonly [agent: string, record: PlacementRecord])[]

/** Long enough for a host to restart and keep its agents. A host that has drained has given them up. */
const FAILOVER_DELAY_MS = 10_000

/**
 * Chooses the eligible host with the fewest agents. The state machine rechecks at commit time that the old host is
 * still absent.
 */
export class PlacementFailover {
  readonly #components: PlacementFailoverComponents
  /** Each orphan's former host, and when this leader noticed its absence (monotonic ms). */
  readonly #lost = new Map<string, { readonly at: string; readonly since: number }>()

  constructor(components: PlacementFailoverComponents) {
    this.#components = components
  }

  forget(): void {
    this.#lost.clear()
  }

  /** Returns the placement commands that are due. `hosts` are the recorded members. */
  dueCommands(placements: PlacementTable, hosts: Hosts): object[] {
    const { clock, lost, hasDrained } = this.#components
    const now = clock.monotonic()
    const orphans = placements.filter(([agent, record]) => this.#isOrphan(agent, record, hosts))
    const names = new Set(orphans.map(([agent]) => agent))
    for (const agent of this.#lost.keys()) if (!names.has(agent)) this.#lost.delete(agent)
    const late: string[] = []
    for (const [agent, { at }] of orphans) {
      if (this.#lost.get(agent)?.at !== at) {
        this.#lost.set(agent, { at, since: now })
        lost(agent, at)
      }
      if (hasDrained(at) || now - this.#lost.get(agent)!.since >= FAILOVER_DELAY_MS) late.push(agent)
    }
    return late.length === 0 ? [] : this.#reassign(late, placements, hosts)
  }

  /** If a move is in progress, a live destination completes it by itself. */
  #isOrphan(agent: string, { at, to }: PlacementRecord, hosts: Hosts): boolean {
    if (hosts.has(at)) return false
    return to === undefined || !hosts.has(to) || !this.#components.mayHave(agent, to)
  }

  #reassign(agents: readonly string[], placements: PlacementTable, hosts: Hosts): object[] {
    const all = [...hosts.keys()]
    const counts = new Map<string, number>()
    const count = (host: string): number => counts.get(host) ?? 0
    for (const [, { at }] of placements) counts.set(at, count(at) + 1)
    const commands: object[] = []
    for (const agent of agents) {
      const [at] = all.filter((host) => this.#components.mayHave(agent, host)).sort((a, b) => count(a) - count(b))
      if (at === undefined) continue
      counts.set(at, count(at) + 1)
      commands.push({ place: agent, at })
    }
    return commands
  }
}
