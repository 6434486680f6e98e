import assert from 'node:assert/strict'
import { runSeed } from '../../scripts/simulate/campaign.ts'
import { failureText } from '../../scripts/simulate/report.ts'
import { scenarios } from '../../scripts/simulate/scenarios/index.ts'

/** `npm run simulate` runs many more. */
const SEEDS = [1, 2]
/** The fast tier runs the first seed of each scenario, except for these. */
const COSTLY = new Set(['consensus', 'control-plane'])

describe('the simulation', () => {
  for (const scenario of scenarios) {
    for (const seed of SEEDS) {
      const isFast = seed === SEEDS[0] && !COSTLY.has(scenario.name)
      it(`${scenario.name} holds with seed ${seed}${isFast ? '' : ' [slow]'}`, async () => {
        const outcome = await runSeed(scenario, seed)
        if (outcome.violation !== undefined) assert.fail(failureText(outcome))
        const { messages, faults } = outcome
        assert.ok(messages > 1 && faults > 1, `hardly anything happened: ${messages} messages, ${faults} faults`)
      })
    }
  }
})
