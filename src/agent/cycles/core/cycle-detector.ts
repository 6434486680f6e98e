/** Decides what a node announces about its waiting handlers, and which deadlocks it reports and breaks. */

import type { Hash, Wait, WaitingHandler, WaitReport } from '../../../../protocols/waits/messages.ts'
import { BoundedMap } from '../../../base/core/collections/bounded-map.ts'
import { agentsOnCycles, type Deadlock, findDeadlocks, type Instance } from './wait-graph.ts'

/** A cycle is reported again only after it was absent this long. Retries would otherwise repeat the warning. */
const REPEAT_AFTER_MS = 60 * 60_000
const MAX_REMEMBERED = 1_024
/** Exceeds every time in ms, so that a queued message outranks a running one even if clocks differ. */
const QUEUED_RANK = 2 ** 48

export interface Observation {
  readonly edges: WaitReport['edges']
  /** Describes the local handlers of these agents. It is not called unless they lie on a cycle. */
  handlersOf(agents: ReadonlySet<string>): readonly WaitingHandler[]
  /** The reports of other nodes, by peer. */
  readonly reports: ReadonlyMap<string, WaitReport>
  instancesOf(agent: string): readonly Instance[]
  /** When a local wait was sent, in wall-clock ms. Undefined unless it can be resolved early. */
  sentAt(wait: Wait): number | undefined
}

export interface Decision {
  readonly report: WaitReport
  /** `resolved` says that this node breaks the deadlock. */
  readonly warnings: readonly (Deadlock & { readonly resolved: boolean })[]
  /** The local sends to resolve early. */
  readonly resolve: readonly Wait[]
}

/**
 * Distributed deadlock detection in which every node builds the wait-for graph from the reports of all nodes.
 *
 * Invariant: a deadlock is reported and broken by one of its nodes, and only after all of them have seen it. A stale
 * report therefore cannot produce a phantom deadlock.
 */
export class CycleDetector {
  readonly #self: string
  /** When each set of agents was last in a confirmed deadlock, in monotonic ms. */
  readonly #confirmedAt = new BoundedMap<string, number>(MAX_REMEMBERED)

  constructor(self: string) {
    this.#self = self
  }

  observe(observation: Observation, now: number): Decision {
    const { edges, reports } = observation
    const allEdges = [...edges, ...reports.values().flatMap((report) => report.edges)]
    const suspects = agentsOnCycles(new Set(edges.map(([from]) => from)), allEdges)
    if (suspects.size === 0)
      return { report: { edges, handlers: [], cycles: [], victims: [] }, warnings: [], resolve: [] }

    const handlers = observation.handlersOf(suspects)
    const byPeer = new Map(Array.from(reports, ([peer, report]) => [peer, report.handlers])).set(this.#self, handlers)
    const deadlocks = findDeadlocks(this.#self, byPeer, observation.instancesOf)
    const warnings: Decision['warnings'][number][] = []
    const victims: [Hash, number][] = []
    const resolve: Wait[] = []
    for (const deadlock of deadlocks) {
      const { peers, signature, agents } = deadlock
      const victim = victimOf(deadlock, observation.sentAt)
      if (victim !== undefined) victims.push([signature, victim.rank])
      if (!peers.every((peer) => peer === this.#self || reports.get(peer)!.cycles.includes(signature))) continue
      const name = agents.toSorted().join('\0')
      const isNew = now - (this.#confirmedAt.get(name) ?? -Infinity) > REPEAT_AFTER_MS
      this.#confirmedAt.touch(name, now)
      const rankOf = (peer: string): number =>
        (peer === this.#self ? victim?.rank : new Map(reports.get(peer)!.victims).get(signature)) ?? -Infinity
      if (peers.reduce((best, peer) => (rankOf(peer) > rankOf(best) ? peer : best)) !== this.#self) continue
      if (victim !== undefined) resolve.push(...victim.waits)
      if (isNew) warnings.push({ ...deadlock, resolved: victim !== undefined })
    }
    const cycles = deadlocks.map(({ signature }) => signature)
    return { report: { edges, handlers, cycles, victims }, warnings, resolve }
  }
}

/** The newest local send that can be resolved early, with the others that keep its run in the deadlock. */
function victimOf({ waits }: Deadlock, sentAt: Observation['sentAt']): { rank: number; waits: Wait[] } | undefined {
  const sends = waits.flatMap(({ run, wait, isRunning }) => {
    const time = sentAt(wait)
    return time === undefined ? [] : [{ run, wait, rank: Math.floor(time) + (isRunning ? 0 : QUEUED_RANK) }]
  })
  if (sends.length === 0) return undefined
  const newest = sends.reduce((best, send) => (send.rank >= best.rank ? send : best))
  return { rank: newest.rank, waits: sends.filter(({ run }) => run === newest.run).map(({ wait }) => wait) }
}
