import type { SimulationRun } from '../simulation-run.ts'

/** A claim of the mesh, and what may befall it. Throws a `Violation` where the claim does not hold. */
export interface Scenario {
  readonly name: string
  play(play: SimulationRun): Promise<void>
}
