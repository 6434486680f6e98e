import { SimulationRun } from '../simulation-run.ts'
import type { Scenario } from './types.ts'

/** Runs another scenario twice with one seed and checks that the traces are identical. */
export function determinism(others: readonly Scenario[]): Scenario {
  return {
    name: 'determinism',
    async play(sim) {
      const scenario = sim.chance.pick(others)
      const [first, again] = [await traceOf(scenario, sim), await traceOf(scenario, sim)]
      const line = first.findIndex((text, i) => text !== again[i])
      const story = {
        scenario: scenario.name,
        line,
        first: first.slice(line - 2, line + 1),
        again: again.slice(line - 2, line + 1)
      }
      sim.must(line < 0 && first.length === again.length, 'the same seed gives the same trace', story)
    }
  }
}

/** Runs a scenario and returns its trace, ignoring the scenario's own violations. */
async function traceOf(scenario: Scenario, main: SimulationRun): Promise<string[]> {
  const sim = new SimulationRun(scenario.name, main.seed)
  try {
    await scenario.play(sim)
    await sim.stop()
  } catch (error) {
    if (sim.violation === undefined) throw error
  }
  main.include(sim)
  return sim.trace
}
