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
  async play(play) {
    const { chance } = play
    const council = await ConsensusCluster.open(play)
    const { mesh, hosts } = council
    const clients = new RegisterClients(council)
    const scribes = new LedgerWriters(council)
    const watchers = new Watchers(council)
    const diarists = new SessionClients(council)
    const door = new LockClients(council)
    const everywhere = [...hosts, ...chance.shuffled(hosts)].slice(0, CLIENTS)
    const some = (count: number): number[] => chance.shuffled(hosts).slice(0, count)
    const working: Promise<void>[] = [
      ...everywhere.map((host, i) => clients.run(host, `${i}`)),
      ...some(3).map((host) => scribes.run(host)),
      ...some(2).map((host) => watchers.run(host)),
      ...some(2).map((host) => diarists.run(host)),
      ...some(3).map((host) => door.run(host))
    ]
    const work = Promise.all(working)
    work.catch(() => {})
    try {
      await council.trouble(chance.between(4_000, 12_000), () => injectGroupFaults(council))
      await mesh.advance(chance.between(0, 3_000))
      await scribes.heal()
      await watchers.judge()
    } finally {
      council.end()
    }
    await mesh.run(work)
    await scribes.judge()
    await clients.judge()
    await door.judge()
  }
}
