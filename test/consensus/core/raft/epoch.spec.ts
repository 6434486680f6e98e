import assert from 'node:assert/strict'
import { MAX_NUMBER } from '../../../../protocols/raft/constants.ts'
import { nextEpoch } from '../../../../src/consensus/core/raft/epoch.ts'

describe('nextEpoch', () => {
  const now = Date.UTC(2027, 0)

  it('rises with the clock for the same log', () => {
    assert.equal(nextEpoch(7, now + 1_000) - nextEpoch(7, now), 1_000_000)
  })

  it('leaves a gap and fits the wire format when the clock is wrong', () => {
    const highest = nextEpoch(7, now) + 100
    for (const clock of [0, now - 60_000, Date.UTC(2500, 0)]) {
      const epoch = nextEpoch(highest, clock)
      assert.ok(epoch >= highest + 2 ** 32 && epoch < MAX_NUMBER, `${clock}: ${epoch}`)
    }
  })
})
