import { Violation } from '../../violation.ts'
import type { Scenario } from '../types.ts'
import { FAULTS, type Fault, Nemesis } from './nemesis.ts'
import { SimulatedCluster } from './simulated-cluster.ts'

/** Applies one or two of the faults in `nemesis.ts` to replicated jobs. `checker.ts` has the guarantees. */
const scenario = (name: string, isCrowded: boolean): Scenario => ({
  name,
  async play(sim) {
    const { chance } = sim
    const cluster = new SimulatedCluster(sim, isCrowded)
    const nemesis = new Nemesis(cluster)
    const faults = Array.from({ length: chance.pick([1, 1, 1, 2]) }, () => chance.pick(Object.keys(FAULTS) as Fault[]))
    try {
      await nemesis.run(faults)
      await cluster.stop()
    } catch (error) {
      if (error instanceof Violation) sim.violation = error
      throw error
    } finally {
      const { time, trace } = cluster.world
      const messages = cluster.history().filter(({ kind }) => kind === 'submitting').length
      sim.include({ messages, faults: nemesis.faults, elapsed: time.now, trace: trace.lines })
    }
  }
})

export const replicatedJobs = scenario('replicated-jobs', false)
/** The same guarantees hold beside an agent whose jobs are evicted. */
export const crowdedJobs = scenario('crowded-jobs', true)
