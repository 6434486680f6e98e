/** Runs a scenario over a range of seeds and summarises the outcomes. */

import type { Scenario } from './scenarios/types.ts'
import { SimulationRun } from './simulation-run.ts'
import { Violation } from './violation.ts'

/** The result of one seed of one scenario. */
export interface Outcome {
  scenario: string
  seed: number
  messages: number
  faults: number
  /** Virtual ms. */
  elapsed: number
  violation: Violation | undefined
  figures: readonly string[]
  tallied: readonly string[]
  trace: readonly string[]
}

/** The aggregate result of a scenario's seeds. */
export interface Summary {
  scenario: string
  seeds: number
  messages: number
  faults: number
  /** Virtual ms. */
  elapsed: number
  /** Real ms. */
  took: number
  failures: number
  /** How often the seeds have tallied each label. */
  tally: Record<string, number>
}

export async function runSeed(scenario: Scenario, seed: number): Promise<Outcome> {
  const sim = new SimulationRun(scenario.name, seed)
  const unheard: unknown[] = []
  const listen = (reason: unknown): void => void unheard.push(reason)
  process.on('unhandledRejection', listen)
  try {
    await scenario.play(sim)
    await sim.stop()
    // Rejections are reported a turn late.
    await new Promise((resolve) => setImmediate(resolve))
    sim.must(unheard.length === 0, 'no unhandled promise rejection', { reasons: unheard })
  } catch (error) {
    sim.violation ??= new Violation('the scenario neither throws nor hangs', { error }, error)
  } finally {
    process.off('unhandledRejection', listen)
  }
  const { messages, faults, elapsed, trace, violation, figures, tallied } = sim
  return { scenario: scenario.name, seed, messages, faults, elapsed, violation, figures, tallied, trace }
}

/** Runs `count` seeds starting at `first`, and reports each outcome. */
export async function campaign(
  scenario: Scenario,
  first: number,
  count: number,
  told: (outcome: Outcome) => void
): Promise<Summary> {
  const began = performance.now()
  const sum = { scenario: scenario.name, seeds: count, messages: 0, faults: 0, elapsed: 0, took: 0, failures: 0 }
  const tally: Summary['tally'] = {}
  for (let seed = first; seed < first + count; seed++) {
    const outcome = await runSeed(scenario, seed)
    sum.messages += outcome.messages
    sum.faults += outcome.faults
    sum.elapsed += outcome.elapsed
    if (outcome.violation !== undefined) sum.failures++
    for (const label of outcome.tallied) tally[label] = (tally[label] ?? 0) + 1
    told(outcome)
  }
  return { ...sum, tally, took: performance.now() - began }
}
