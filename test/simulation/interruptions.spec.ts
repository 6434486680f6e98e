import assert from 'node:assert/strict'
import { runSeed } from '../../scripts/simulate/campaign.ts'
import { failureText } from '../../scripts/simulate/report.ts'
import {
  commandInterruptions,
  httpInterruptions,
  interruptions,
  waitInterruptions
} from '../../scripts/simulate/scenarios/interruptions/interruptions.ts'
import type { Scenario } from '../../scripts/simulate/scenarios/types.ts'

/** The notes that show that the seeds have reached each way to interrupt or repeat a job. */
const REACHED = [
  /with postpone$/,
  /with nak$/,
  /with term$/,
  /# retry /,
  /# deploy /,
  /# kill /,
  /# change the leader/,
  / delays job-\S+ by \d{4,} ms/
]
/** The same for the retries and timeouts of steps, which only nodes and the route `commands` have. */
const REACHED_BY_NODES = [/ fails try 2 of /, / fails the outer step /, / took longer than its timeout /]
/** The same for waits and undo. */
const REACHED_BY_WAITS = [
  / parks /,
  / without a replay$/,
  / takes note-/,
  / reaches its deadline$/,
  /: duplicate$/,
  /# cancel /,
  / undoes job-/
]
const SCENARIOS = new Map([
  [interruptions, [...REACHED, ...REACHED_BY_NODES, / is diverged$/]],
  [waitInterruptions, [...REACHED, ...REACHED_BY_WAITS]],
  [httpInterruptions, REACHED],
  [
    commandInterruptions,
    [...REACHED_BY_NODES, / parks /, / undoes job-/, /# drain /, /# kill the gateway/, / resends /]
  ]
])
const MIN_COMPARED_SHARE = 0.6

/** Resolves with the scenario's notes. */
async function play(scenario: Scenario, first: number, last: number): Promise<string[]> {
  const notes: string[] = []
  for (let seed = first; seed <= last; seed++) {
    const outcome = await runSeed(scenario, seed)
    if (outcome.violation !== undefined) assert.fail(failureText(outcome))
    notes.push(...outcome.trace.filter((line) => line.includes(' # ')))
  }
  return notes
}

// `scenarios.spec.ts` runs the seeds 1 and 2.
for (const [scenario, patterns] of SCENARIOS) {
  describe(`random handlers in the scenario ${scenario.name}`, () => {
    it('have the results and effects of undisturbed runs', async () => {
      await play(scenario, 3, 5)
    })

    it('meet every kind of interruption, and mostly have a prediction [slow]', async () => {
      const notes = await play(scenario, 6, 40)
      const count = (pattern: RegExp): number => notes.filter((note) => pattern.test(note)).length
      for (const pattern of patterns) assert.ok(count(pattern) > 0, `no note matches ${pattern}`)
      const share = count(/ is compared$/) / count(/# job-\d+ is (?!diverged)/)
      assert.ok(share >= MIN_COMPARED_SHARE, `only ${share} of the jobs have a prediction`)
    })
  })
}

describe('a cancellation that a new leader commits together with a report of the job', () => {
  it('lets no step begin after the undo [slow]', async () => {
    await play(waitInterruptions, 880_602, 880_602)
  })
})
