/** Decides what a node announces about its waiting handlers, and which deadlocks it reports. */

import type { WaitingHandler, WaitReport } from '../../../../protocols/waits/messages.ts'
import { BoundedMap } from '../../../base/core/bounded-map.ts'
import { agentsOnCycles, type Deadlock, findDeadlocks, type Instance } from './wait-graph.ts'

/** A cycle is reported again only after it was absent this long. Retries would otherwise repeat the warning. */
const REPEAT_AFTER_MS = 60 * 60_000
const MAX_REMEMBERED = 1_024

export interface Observation {
  readonly edges: WaitReport['edges']
  /** Describes the local handlers of these agents. It is not called unless they lie on a cycle. */
  handlersOf(agents: ReadonlySet<string>): readonly WaitingHandler[]
  /** The reports of other nodes, by peer. */
  readonly reports: ReadonlyMap<string, WaitReport>
  instancesOf(agent: string): readonly Instance[]
}

/**
 * Distributed deadlock detection in which every node builds the wait-for graph from the reports of all nodes.
 *
 * Invariant: a deadlock is reported by one of its nodes, and only after all of them have seen it. A stale report
 * therefore cannot produce a phantom deadlock.
 */
export class CycleDetector {
  readonly #self: string
  /** When each set of agents was last in a confirmed deadlock, in monotonic ms. */
  readonly #confirmedAt = new BoundedMap<string, number>(MAX_REMEMBERED)

  constructor(self: string) {
    this.#self = self
  }

  /** Returns the report to announce, and the deadlocks to warn of. */
  observe(observation: Observation, now: number): { report: WaitReport; warnings: Deadlock[] } {
    const { edges, reports } = observation
    const allEdges = [...edges, ...reports.values().flatMap((report) => report.edges)]
    const suspects = agentsOnCycles(new Set(edges.map(([from]) => from)), allEdges)
    if (suspects.size === 0) return { report: { edges, handlers: [], cycles: [] }, warnings: [] }

    const handlers = observation.handlersOf(suspects)
    const byPeer = new Map(Array.from(reports, ([peer, report]) => [peer, report.handlers])).set(this.#self, handlers)
    const deadlocks = findDeadlocks(this.#self, byPeer, observation.instancesOf)
    const warnings: Deadlock[] = []
    for (const deadlock of deadlocks) {
      const { peers, signature, agents } = deadlock
      if (!peers.every((peer) => peer === this.#self || reports.get(peer)!.cycles.includes(signature))) continue
      const name = agents.toSorted().join('\0')
      const isNew = now - (this.#confirmedAt.get(name) ?? -Infinity) > REPEAT_AFTER_MS
      this.#confirmedAt.touch(name, now)
      if (isNew && peers[0] === this.#self) warnings.push(deadlock)
    }
    return { report: { edges, handlers, cycles: deadlocks.map(({ signature }) => signature) }, warnings }
  }
}
