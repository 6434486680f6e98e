/** Runs the jobs of several tenants under limits, budgets and faults. `checker.ts` and `client.ts` have the guarantees. */

import type { Scenario } from '../types.ts'
import { Client } from './client.ts'
import { Cluster } from './cluster.ts'
import { playUnderFaults } from './nemesis.ts'
import { startWorker } from './worker.ts'

export const jobLimits: Scenario = {
  name: 'job-limits',
  play(sim) {
    const cluster = new Cluster(sim, startWorker)
    return playUnderFaults(sim, cluster, new Client(sim, cluster))
  }
}
