import assert from 'node:assert/strict'
import { MAX_NUMBER } from '../../../../protocols/raft/constants.ts'
import { nextRecoveryIndex } from '../../../../src/consensus/core/raft/recovery-index.ts'

describe('nextRecoveryIndex', () => {
  const now = Date.UTC(2027, 0)

  it('rises with the clock for the same log', () => {
    assert.equal(nextRecoveryIndex(7, now + 1_000) - nextRecoveryIndex(7, now), 1_000_000)
  })

  it('leaves a gap and fits the wire format when the clock is wrong', () => {
    const highest = nextRecoveryIndex(7, now) + 100
    for (const clock of [0, now - 60_000, Date.UTC(2500, 0)]) {
      const recoveryIndex = nextRecoveryIndex(highest, clock)
      assert.ok(recoveryIndex >= highest + 2 ** 32 && recoveryIndex < MAX_NUMBER, `${clock}: ${recoveryIndex}`)
    }
  })
})
