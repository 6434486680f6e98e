/**
 * Runs jobs with budgets against a provider that keeps its own ledger, under cancellations and faults. `checker.ts` has
 * the guarantees about money, and `client.ts` those about failing tenants.
 */

import { Cluster } from '../job-limits/cluster.ts'
import { playUnderFaults } from '../job-limits/nemesis.ts'
import type { Scenario } from '../types.ts'
import { Client } from './client.ts'
import { Provider } from './provider.ts'
import { startWorker } from './worker.ts'

export const spending: Scenario = {
  name: 'spending',
  play(sim) {
    const provider = new Provider(sim.chance)
    const cluster = new Cluster(sim, (node, environment) => startWorker(node, environment, provider))
    return playUnderFaults(sim, cluster, new Client(sim, cluster, provider))
  }
}
