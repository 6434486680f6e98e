/**
 * Checks the mesh's guarantees by running production nodes on a simulated network with seeded random faults.
 *
 *   npm run simulate                                          10,000 seeds spread over all scenarios
 *   npm run simulate -- --scenario flow --seeds 500           one scenario
 *   npm run simulate -- --scenario flow --seed 4711 --trace   replay one seed and print its network trace
 *   npm run simulate -- --scenario hyparview-10000            run an experiment once and print its figures
 *   npm run simulate -- --json                                one JSON object per line
 *
 * The exit code is 1 if an invariant was violated. test/simulation runs a short version.
 */
import { cpus } from 'node:os'
import { argumentsOf } from '../arguments.ts'
import { campaign, type Outcome } from './campaign.ts'
import { failureObject, failureText, summaryObject, summaryText } from './report.ts'
import { experiments, scenarios } from './scenarios/index.ts'

const { values: options } = argumentsOf(import.meta.url, {
  options: {
    scenario: { type: 'string' },
    /** The first seed, or the only one without `--seeds`. */
    seed: { type: 'string' },
    /** Total number of seeds, divided among the selected scenarios. */
    seeds: { type: 'string' },
    trace: { type: 'boolean', default: false },
    json: { type: 'boolean', default: false }
  }
})

const named = [...scenarios, ...experiments].filter(({ name }) => name === options.scenario)
const chosen = options.scenario === undefined ? scenarios : named
if (chosen.length === 0) usage(`Unknown scenario "${options.scenario}". The scenarios are: ${names()}`)
const first = whole('seed', options.seed ?? '1')
const once = options.seed !== undefined || chosen.some((scenario) => experiments.includes(scenario))
const total = whole('seeds', options.seeds ?? (once ? String(chosen.length) : '10000'))

if (!options.json) console.log(`one process on ${processor()}`)
for (const scenario of chosen) {
  const seeds = Math.ceil(total / chosen.length)
  let done = 0
  const summary = await campaign(scenario, first, seeds, (outcome) => {
    done++
    progress(`${scenario.name} ${done}/${seeds}`)
    tell(outcome)
  })
  progress('')
  console.log(
    options.json ? JSON.stringify({ ...summaryObject(summary), processor: processor() }) : summaryText(summary)
  )
  if (summary.failures > 0) process.exitCode = 1
}

function tell(outcome: Outcome): void {
  if (options.trace) for (const line of outcome.trace) console.log(line)
  if (!options.json) for (const line of outcome.figures) console.log(line)
  if (outcome.violation === undefined) return
  progress('')
  console.log(options.json ? JSON.stringify(failureObject(outcome)) : failureText(outcome))
}

function whole(option: string, text: string): number {
  if (!/^[1-9]\d{0,8}$/.test(text)) usage(`--${option} must be a positive integer`)
  return Number(text)
}

function processor(): string {
  return cpus()[0]?.model ?? 'an unknown processor'
}

function names(): string {
  return [...scenarios, ...experiments].map(({ name }) => name).join(', ')
}

function usage(text: string): never {
  console.error(text)
  process.exit(2)
}

function progress(text: string): void {
  if (process.stderr.isTTY) process.stderr.write(`\r\x1b[K${text}`)
}
