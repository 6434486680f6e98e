/**
 * Runs random calls of every kind twice: left alone, and under outages of up to 60 s, one-sided resets, new addresses
 * and transports, pauses and restarts.
 *
 * Between live processes, both runs have the same results. Each handler runs once, and each part arrives once and in
 * order. A call to a restarted process may fail, promptly and as one to a lost peer, and only repeatable work runs
 * twice. At the end no handler runs and nothing is kept for a peer.
 */

import type { SimulationRun } from '../../simulation-run.ts'
import type { Scenario } from '../types.ts'
import type { Call } from './call.ts'
import { Checker } from './checker.ts'
import { Cluster } from './cluster.ts'
import { KINDS } from './kinds.ts'
import { Nemesis } from './nemesis.ts'
import { drawPlan, LEAD_MS, MAX_WORK_MS, NODES, type Plan } from './plan.ts'
import type { Process } from './process.ts'

/** The time after the last fault in which all calls end. It is too short for a wait of `limits.resumeTimeout`. */
const SETTLE_MS = 45_000
/** Long enough for a needless retry to show. */
const QUIET_MS = 6_000
/** Exceeds the time that all calls of a run spend on a working network. */
const SLACK_MS = 1_500
const POLL_MS = 250
/** These are zero on an idle node. */
const GAUGES = [
  'phoenix_reconnecting_peers',
  'phoenix_reconnecting_bytes',
  'phoenix_outbox_messages',
  'phoenix_agent_pending'
]

export const resumption: Scenario = {
  name: 'resumption',
  async play(sim) {
    const plan = drawPlan(sim.chance, Object.keys(KINDS))
    const reference = await runAlone(sim, plan)
    const cluster = await Cluster.open(sim, plan)
    const nemesis = new Nemesis(sim, cluster, plan)
    const { mesh } = cluster
    for (const episode of plan.episodes) {
      const checker = new Checker(sim, reference, episode, plan)
      const calls = await cluster.schedule(episode.calls, ({ at }) => LEAD_MS + at)
      await mesh.advance(LEAD_MS)
      const [from, before] = [mesh.now, [...cluster.processes]]
      for (const fault of episode.faults) await nemesis.apply(fault)
      await settle(cluster, () => cluster.processes.every((one) => before.includes(one) || missingPeers(one) === 0))
      const until = mesh.now
      await settle(cluster, () => calls.every((call) => checker.isOver(call)) && leftovers(cluster).length === 0)
      await mesh.advance(QUIET_MS)
      for (const call of calls) checker.check(call, { from, until })
      const left = leftovers(cluster)
      sim.must(left.length === 0, 'nothing stays kept after the calls', { left, faults: episode.faults })
    }
  }
}

async function runAlone(sim: SimulationRun, plan: Plan): Promise<readonly Call[]> {
  const cluster = await Cluster.open(sim, plan)
  const calls = await cluster.schedule(
    plan.episodes.flatMap(({ calls }) => calls),
    () => 0
  )
  await settle(cluster, () => calls.every(({ outcome }) => outcome?.ended !== undefined))
  // A publication may still be on its way when its call has ended.
  const runs = (): number => calls.reduce((sum, { handled }) => sum + handled.length, 0)
  for (let before = -1; before < runs(); await cluster.mesh.advance(MAX_WORK_MS + SLACK_MS)) before = runs()
  for (const { outcome, handled } of calls) {
    const { resolved, what, error } = outcome!
    sim.must(resolved && handled.length > 0, 'a call that is left alone succeeds', { what, error })
  }
  return calls
}

async function settle({ mesh }: Cluster, isOver: () => boolean): Promise<void> {
  const end = mesh.now + SETTLE_MS
  while (mesh.now < end && !isOver()) await mesh.advance(POLL_MS)
}

function missingPeers({ node }: Process): number {
  return NODES.length - 1 - node.peers().length
}

function leftovers({ processes }: Cluster): string[] {
  return processes.flatMap((process, i) => {
    const counts: Record<string, number> = {
      'running handlers': process.running,
      'missing peers': missingPeers(process)
    }
    const metrics = process.node.metrics()
    for (const gauge of GAUGES) {
      counts[gauge] = metrics.find(({ name }) => name === gauge)!.values.reduce((sum, { value }) => sum + value, 0)
    }
    return Object.entries(counts).flatMap(([name, count]) => (count === 0 ? [] : `node ${i} has ${count} ${name}`))
  })
}
