import type { SimulationRun } from '../simulation-run.ts'

/** A scenario tests one guarantee under faults. It throws a `Violation` if the guarantee does not hold. */
export interface Scenario {
  readonly name: string
  play(sim: SimulationRun): Promise<void>
}
