import assert from 'node:assert/strict'
import { verdictText } from '../../scripts/simulate/linearizability/report.ts'
import { Trial } from '../../scripts/torture/consensus/trial.ts'
import { needs } from '../kit/programs.ts'

/** Injects each fault once. `npm run torture:consensus` runs longer. */
const ROUNDS = 8

needs('ip', 'nft').describe('five voter processes that are killed, suspended and partitioned [slow]', function () {
  this.timeout(600_000)

  it('lose no acknowledged write and produce a linearizable history', async function () {
    await using trial = await Trial.begin({ rounds: ROUNDS })
    const { network } = trial.voters
    const { faults, operations, verdicts, acknowledged, lost } = await trial.run()
    const wrong = verdicts.filter(({ answer }) => answer !== 'linearizable').map(verdictText)
    assert.deepEqual(wrong, [], `after ${faults.join(', ')}:\n${wrong.join('\n')}`)
    assert.deepEqual(lost, [])
    assert.equal(faults.length, ROUNDS)
    assert.ok(acknowledged > 100 && operations > 100, `hardly anything happened: ${operations} operations`)
    // Without network namespaces no partition was tested. The skip fails a run that forbids skips.
    if (network === undefined) this.skip()
  })
})
