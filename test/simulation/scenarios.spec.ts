import assert from 'node:assert/strict'
import { type Outcome, runSeed } from '../../scripts/simulate/campaign.ts'
import { failureText } from '../../scripts/simulate/report.ts'
import { scenarios } from '../../scripts/simulate/scenarios/index.ts'
import type { Scenario } from '../../scripts/simulate/scenarios/types.ts'

/** The two seeds together must exceed this many messages, and this many faults. */
const LITTLE = 2

async function holds(scenario: Scenario, seed: number): Promise<Outcome> {
  const outcome = await runSeed(scenario, seed)
  if (outcome.violation !== undefined) assert.fail(failureText(outcome))
  return outcome
}

// `npm run simulate` runs many more seeds.
describe('the simulation', () => {
  for (const scenario of scenarios) {
    it(`${scenario.name} holds with seed 1 [fast]`, async () => {
      const { messages, faults } = await holds(scenario, 1)
      assert.ok(messages > 0 && faults > 0, `hardly anything happened: ${messages} messages, ${faults} faults`)
    })

    it(`${scenario.name} holds with seed 2 [slow]`, async () => {
      let { messages, faults } = await holds(scenario, 2)
      if (messages > LITTLE && faults > LITTLE) return
      const first = await holds(scenario, 1)
      messages += first.messages
      faults += first.faults
      assert.ok(
        messages > LITTLE && faults > LITTLE,
        `hardly anything happened: ${messages} messages, ${faults} faults`
      )
    })
  }

  for (const scenario of scenarios.filter(({ name }) => name === 'resumption' || name === 'sender-outage')) {
    it(`${scenario.name} holds with seeds 3 to 30 [slow]`, async function () {
      this.timeout(240_000)
      for (let seed = 3; seed <= 30; seed++) await holds(scenario, seed)
    })
  }

  it('keeps the calls whose links open or whose hosts return as an outage begins [slow]', async () => {
    for (const seed of [50_079, 50_478, 60_408, 60_532, 61_294, 61_464, 61_924, 70_403, 70_941, 71_694])
      await holds(scenarios.find(({ name }) => name === 'resumption')!, seed)
  })

  for (const [seed, behaviour] of [
    [95_029, 'sends a request past two killed workers to a third'],
    [95_042, "moves a message promptly from a worker that dies after the sender's outage"],
    [97_229, 'gives a lost worker its minute once the pool has other workers again'],
    [98_050, 'keeps a job that every worker has failed for one that has finished jobs'],
    [99_182, "delays a publication's last retry while other publications fail"],
    [95_292, 'gives a failing queue group only probes'],
    [98_444, "moves a publication promptly that has crossed its member's stop"]
  ] as const) {
    it(`${behaviour} [slow]`, () => holds(scenarios.find(({ name }) => name === 'job-engine')!, seed))
  }

  it("leaves a sender's own outage out of the wait for a lost worker [slow]", async () => {
    await holds(scenarios.find(({ name }) => name === 'job-engine')!, 56)
  })

  it('starts a voter that has no room left for its marks [slow]', async () => {
    await holds(scenarios.find(({ name }) => name === 'full-disks')!, 483)
  })

  it("uploads a first job's data only to the leader [slow]", async () => {
    await holds(scenarios.find(({ name }) => name === 'slow-link-jobs')!, 7003)
  })

  it('stores a first step without waiting for a lease renewal on a long link [slow]', async () => {
    for (const seed of [7049, 7091, 7208]) await holds(scenarios.find(({ name }) => name === 'slow-link-jobs')!, seed)
  })

  it('gives nothing to a queue member that closes while its first pull is being committed [slow]', async () => {
    await holds(scenarios.find(({ name }) => name === 'replicated-topics')!, 179)
  })
})
