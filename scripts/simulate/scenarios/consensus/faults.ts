/** Injects faults specific to consensus groups. */

import type { KeyValueGroup, MachineGroup } from '../../../../src/index.ts'
import type { ConsensusCluster, Name } from './consensus-cluster.ts'

/** Timeout of administrative calls, in ms. */
const TIMEOUT = 4_000

const ACTIONS: readonly [share: number, action: (cluster: ConsensusCluster) => void][] = [
  [0.2, changeVoters],
  [0.1, transfer],
  [0.2, snapshot],
  [0.12, isolateLeader],
  [0.05, (cluster) => cluster.powerCut()],
  [0.05, (cluster) => void snapshotAndCrashAll(cluster)]
]

export function injectGroupFaults(cluster: ConsensusCluster): void {
  const { chance } = cluster.sim
  for (const [share, action] of ACTIONS) if (chance.happens(share)) action(cluster)
}

/** Runs a call that is allowed to fail under faults. */
function ask<T>({ sim, mesh }: ConsensusCluster, what: string, asked: Promise<T>): Promise<T | undefined> {
  sim.watch(mesh, what, asked)
  return asked.catch(() => undefined)
}

function anyGroup(cluster: ConsensusCluster): KeyValueGroup | MachineGroup | undefined {
  const { chance } = cluster.sim
  const clusterHost = cluster.present(chance.pick(cluster.hosts))
  return clusterHost && chance.pick([clusterHost.registers, clusterHost.ledger])
}

function changeVoters(cluster: ConsensusCluster): void {
  const { sim, members } = cluster
  const { chance } = sim
  const order = cluster.peersOf(chance.shuffled(members))
  const size = Math.min(order.length, chance.pick([2, 3, 3, 4, 5]))
  const learners = order.slice(size, size + chance.below(2))
  const group = anyGroup(cluster)
  if (group === undefined) return
  sim.faults++
  const changed = group.changeVoters(order.slice(0, size), { learners, timeout: TIMEOUT })
  void ask(cluster, `change the voters of ${group.name}`, changed)
}

function transfer(cluster: ConsensusCluster): void {
  const group = anyGroup(cluster)
  if (group === undefined) return
  void ask(cluster, `transfer ${group.name}`, group.transferLeadership(undefined, { timeout: TIMEOUT }))
}

function snapshot(cluster: ConsensusCluster): void {
  const group = anyGroup(cluster)
  if (group !== undefined) void ask(cluster, `snapshot of ${group.name}`, group.snapshot({ timeout: TIMEOUT }))
}

function isolateLeader(cluster: ConsensusCluster): void {
  const { chance } = cluster.sim
  const leader = cluster.leaderOf(chance.pick<Name>(['registers', 'ledger']))
  // Sometimes separate the leader from clients too.
  const others = chance.happens(0.5) ? cluster.members : cluster.hosts
  if (leader === undefined) return
  const rest = others.filter((i) => i !== leader)
  cluster.cut([leader], rest)
}

/** Snapshots every member and then cuts the power, so that all must recover from snapshots. */
async function snapshotAndCrashAll(cluster: ConsensusCluster): Promise<void> {
  const clusterHosts = cluster.members.flatMap((i) => cluster.present(i) ?? [])
  const taken = clusterHosts.flatMap(({ registers, ledger }) =>
    [registers, ledger].map((group) => ask(cluster, `snapshot of ${group.name}`, group.snapshot({ timeout: 500 })))
  )
  await Promise.race([Promise.all(taken), cluster.mesh.sleep(500)])
  if (cluster.isTroubled) cluster.powerCut()
}
