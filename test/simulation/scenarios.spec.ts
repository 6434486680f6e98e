import assert from 'node:assert/strict'
import { campaign } from '../../scripts/simulate/campaign.ts'
import { failureText } from '../../scripts/simulate/report.ts'
import { scenarios } from '../../scripts/simulate/scenarios/index.ts'

/** Seeds per scenario. `npm run simulate` runs many more. */
const SEEDS = 2

describe(`simulations over ${SEEDS} seeds`, () => {
  for (const scenario of scenarios) {
    it(`${scenario.name} holds`, async () => {
      const failures: string[] = []
      const { messages, faults } = await campaign(scenario, 1, SEEDS, (outcome) => {
        if (outcome.violation !== undefined) failures.push(failureText(outcome))
      })
      assert.deepEqual(failures, [], failures.join('\n'))
      assert.ok(messages > SEEDS && faults > SEEDS, `hardly anything happened: ${messages} messages, ${faults} faults`)
    })
  }
})
