import assert from 'node:assert/strict'
import { runSeed } from '../../scripts/simulate/campaign.ts'
import { failureText } from '../../scripts/simulate/report.ts'
import { outages } from '../../scripts/simulate/scenarios/outages/outages.ts'

/** The notes that show that the seeds have reached each kind of failure and of fault. */
const REACHED = [
  /: unavailable$/,
  /: rate limit /,
  /: network$/,
  /: slow$/,
  /: flaky$/,
  /: broken$/,
  /# stop /,
  /# change the leader/
]

/** Resolves with the scenario's notes. */
async function play(seed: number): Promise<string[]> {
  const outcome = await runSeed(outages, seed)
  if (outcome.violation !== undefined) assert.fail(failureText(outcome))
  return outcome.trace.filter((line) => line.includes(' # '))
}

// `scenarios.spec.ts` runs the seeds 1 and 2.
describe('jobs in the scenario outages', function () {
  this.timeout(240_000)

  it('outlast a short outage', async () => {
    await play(8)
  })

  it('stay away from a broken worker while the outage has ejected the healthy one [slow]', async () => {
    for (const seed of [113, 147, 185]) await play(seed)
  })

  it('outlast every kind of failure and fault [slow]', async () => {
    const notes: string[] = []
    for (let seed = 3; seed <= 7; seed++) notes.push(...(await play(seed)))
    for (const pattern of REACHED)
      assert.ok(
        notes.some((note) => pattern.test(note)),
        `no note matches ${pattern}`
      )
  })
})
