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
import { drawPlan, LEAD_MS, NODES, type Plan } from './plan.ts'

/** The time after the last fault in which all calls end. It is too short for a wait of `limits.resumeTimeout`. */
const SETTLE_MS = 45_000
/** Long enough for a needless retry to show. */
const QUIET_MS = 6_000
const POLL_MS = 250

export const resumption: Scenario = {
  name: 'resumption',
  async play(sim) {
    const plan = drawPlan(sim.chance, Object.keys(KINDS))
    const reference = await runAlone(sim, plan)
    const cluster = await Cluster.open(sim, plan)
    const nemesis = new Nemesis(sim, cluster, plan)
    const { mesh } = cluster
    for (const episode of plan.episodes) {
      const checker = new Checker(sim, reference, episode)
      const calls = await cluster.schedule(episode.calls, ({ at }) => LEAD_MS + at)
      await mesh.advance(LEAD_MS)
      for (const fault of episode.faults) await nemesis.apply(fault)
      const repairedAt = mesh.now
      await settle(cluster, () => calls.every((call) => checker.isOver(call)))
      await mesh.advance(QUIET_MS)
      for (const call of calls) checker.check(call, repairedAt)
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
  await cluster.mesh.advance(QUIET_MS)
  for (const { outcome, handled } of calls) {
    const { resolved, what, error } = outcome!
    sim.must(resolved && handled.length > 0, 'a call that is left alone succeeds', { what, error })
  }
  return calls
}

async function settle(cluster: Cluster, isOver: () => boolean): Promise<void> {
  const { mesh } = cluster
  const end = mesh.now + SETTLE_MS
  while (mesh.now < end && !(isOver() && leftovers(cluster).length === 0)) await mesh.advance(POLL_MS)
}

function leftovers({ processes }: Cluster): string[] {
  return processes.flatMap(({ node, running }, i) => {
    const counts = {
      'running handlers': running,
      'missing peers': NODES.length - 1 - node.peers().length
    }
    return Object.entries(counts).flatMap(([name, count]) => (count === 0 ? [] : `node ${i} has ${count} ${name}`))
  })
}
