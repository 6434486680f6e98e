import { Violation } from '../../violation.ts'
import type { Scenario } from '../types.ts'
import { TopicCluster } from './cluster.ts'
import { FAULTS, type Fault, Nemesis, ROUTINE_FAULTS } from './nemesis.ts'

/** Applies two of the faults in `nemesis.ts` to replicated topics. `checker.ts` has the guarantees. */
export const replicatedTopics: Scenario = {
  name: 'replicated-topics',
  async play(sim) {
    const { chance } = sim
    const cluster = new TopicCluster(sim)
    const nemesis = new Nemesis(cluster)
    const faults = [ROUTINE_FAULTS, FAULTS].map((among) => chance.pick(Object.keys(among) as Fault[]))
    try {
      await nemesis.run(chance.shuffled(faults))
      await cluster.stop()
    } catch (error) {
      if (error instanceof Violation) sim.violation = error
      throw error
    } finally {
      const { time, trace } = cluster.world
      const messages = cluster.history.publications.length
      sim.include({ messages, faults: nemesis.faults, elapsed: time.now, trace: trace.lines })
    }
  }
}
