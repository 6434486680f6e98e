import assert from 'node:assert/strict'
import { verdictText } from '../../scripts/simulate/linearizability/report.ts'
import { Trial } from '../../scripts/torture/consensus/trial.ts'

/** Each ordeal once; `npm run torture:consensus` is the long form. */
const ROUNDS = 8

describe('five voters in processes of their own, killed, stopped and cut off', function () {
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
    // Where no namespaces can be made nobody was cut off: that part is skipped, which fails a run that may skip nothing.
    if (network === undefined) this.skip()
  })
})
