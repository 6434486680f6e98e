/**
 * Checks the Raft state machine on simulated networks and disks: committed entries persist and eventually reach every
 * member.
 */

import { isJoint, members } from '../../../../src/consensus/core/raft/configuration.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import type { Scenario } from '../types.ts'
import { Clients } from './clients.ts'
import { Cluster } from './cluster.ts'
import type { Host } from './host.ts'
import { RandomFaults } from './random-faults.ts'
import { ScriptedFaults, splitChange } from './scripted-faults.ts'

/** Virtual time for a group to converge after the faults, in ms: about a hundred elections. */
const SETTLE_LIMIT_MS = 20_000
/** Extra ms per entry of the longest log. It allows two round trips, since some runs replicate one entry at a time. */
const SETTLE_MS_PER_ENTRY = 40

export const raft: Scenario = {
  name: 'raft',
  async play(sim) {
    const cluster = new Cluster(sim)
    try {
      const { profile } = cluster.setting
      const faults = profile === 'mixed' ? new RandomFaults(cluster) : new ScriptedFaults(cluster, profile)
      const clients = new Clients(cluster)
      cluster.run(sim.chance.between(1_000, 6_000))
      faults.stop()
      cluster.clear()
      clients.stop()
      settle(sim, cluster)
      for (const ms of splitChange(cluster, leader(cluster)!)) cluster.run(ms)
      settle(sim, cluster)
      cluster.history.checkInvariants(sim)
    } finally {
      sim.include(cluster)
    }
  }
}

/** Checks liveness: one leader emerges, all its members apply a new proposal, and a read completes. */
function settle(sim: SimulationRun, cluster: Cluster): void {
  until(sim, cluster, 'a leader is found once the faults have ended', () => leader(cluster) !== undefined)
  let proposed: number | undefined
  let asked = 0
  let reads = 0
  const { auditor } = cluster
  until(sim, cluster, 'a proposal is applied everywhere, and a read is served, once the faults have ended', () => {
    const host = leader(cluster)
    if (host === undefined) return false
    const { term, configuration } = host.status!
    // A proposal accepted by an earlier leader may be lost.
    if (proposed === undefined || asked !== term) {
      asked = term
      proposed = cluster.propose(host)
      reads = auditor.confirmed
      cluster.read(host)
    }
    const behind = members(configuration).filter((id) => {
      const member = cluster.hosts.find((other) => other.id === id)
      return member === undefined || proposed === undefined || member.register.index < proposed
    })
    return behind.length === 0 && !isJoint(configuration) && auditor.confirmed > reads
  })
}

/** The leader of the latest term. */
function leader(cluster: Cluster): Host | undefined {
  const termOf = (host: Host): number => host.status!.term
  return cluster.leaders().sort((a, b) => termOf(b) - termOf(a))[0]
}

function until(sim: SimulationRun, cluster: Cluster, invariant: string, holds: () => boolean): void {
  const last = Math.max(...cluster.hosts.map(({ status }) => status?.last ?? 0))
  const end = cluster.elapsed + SETTLE_LIMIT_MS + last * SETTLE_MS_PER_ENTRY
  while (!holds()) {
    sim.must(cluster.elapsed < end, invariant, { nodes: cluster.hosts.map(({ status }) => status) })
    cluster.run(20)
  }
}
