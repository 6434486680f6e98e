/** Runs one mutant: `node worker.ts <mutant index> <first seed> <seeds>`. */

import { mutants } from './index.ts'
import { installMutant } from './patch.ts'
import type { Detection } from './runner.ts'

const [number, first, seeds] = process.argv.slice(2).map(Number)
const mutant = mutants[number!]!
installMutant(mutant)
// Import the scenarios only after the mutant is installed.
const { runSeed } = await import('../campaign.ts')
const { scenarios } = await import('../scenarios/index.ts')

const scenario = scenarios.find(({ name }) => name === mutant.scenario)
if (scenario === undefined) throw new Error(`Unknown scenario "${mutant.scenario}".`)
process.on('disconnect', () => process.exit())

const began = performance.now()
let caught: Detection | undefined
for (let seed = first!; seed < first! + seeds! && caught === undefined; seed++) {
  const { violation } = await runSeed(scenario, seed)
  if (violation !== undefined) caught = { seed, invariant: violation.invariant, took: performance.now() - began }
}
process.send!(caught ?? null)
