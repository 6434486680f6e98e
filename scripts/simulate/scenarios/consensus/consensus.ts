/**
 * Checks consensus groups under crashes, partitions and voter changes. Registers are linearizable, each proposal is
 * applied once at the same index, locks are exclusive, watches miss nothing, and the group recovers unaided.
 */

import type { Scenario } from '../types.ts'
import { ConsensusCluster } from './consensus-cluster.ts'
import { injectGroupFaults } from './faults.ts'
import { LedgerWriters } from './ledger-writers.ts'
import { LockClients } from './lock-clients.ts'
import { RegisterClients } from './register-clients.ts'
import { SessionClients } from './session-clients.ts'
import { Watchers } from './watchers.ts'

/** Number of register clients. More concurrency per key makes the linearizability search too slow. */
const CLIENTS = 6

export const consensus: Scenario = {
  name: 'consensus',
  async play(sim) {
    const { chance } = sim
    const cluster = await ConsensusCluster.open(sim)
    const { mesh, hosts } = cluster
    const clients = new RegisterClients(cluster)
    const scribes = new LedgerWriters(cluster)
    const watchers = new Watchers(cluster)
    const diarists = new SessionClients(cluster)
    const locks = new LockClients(cluster)
    const everywhere = [...hosts, ...chance.shuffled(hosts)].slice(0, CLIENTS)
    const some = (count: number): number[] => chance.shuffled(hosts).slice(0, count)
    const working: Promise<void>[] = [
      ...everywhere.map((host, i) => clients.run(host, `${i}`)),
      ...some(3).map((host) => scribes.run(host)),
      ...some(2).map((host) => watchers.run(host)),
      ...some(2).map((host) => diarists.run(host)),
      ...some(3).map((host) => locks.run(host))
    ]
    const work = Promise.all(working)
    work.catch(() => {})
    try {
      await cluster.trouble(chance.between(4_000, 12_000), () => injectGroupFaults(cluster))
      await mesh.advance(chance.between(0, 3_000))
      await scribes.heal()
      await watchers.checkInvariants()
    } finally {
      cluster.end()
    }
    await mesh.run(work)
    await scribes.checkInvariants()
    await clients.checkInvariants()
    await locks.checkInvariants()
  }
}
