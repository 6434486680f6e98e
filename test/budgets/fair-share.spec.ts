import assert from 'node:assert/strict'
import { fitsShare, RESERVE } from '../../src/base/core/flow/fair-share.ts'

describe('a shared budget', () => {
  /** Each owner in turn takes units until it is refused. */
  const fill = (limit: number, owners: number): number[] => {
    let total = 0
    return Array.from({ length: owners }, () => {
      let own = 0
      for (; fitsShare(limit, total, own); own++) total++
      return own
    })
  }

  it('gives one owner exactly its limit, and each further one half of the remaining reserve', () => {
    assert.deepEqual(fill(1_024, 5), [1_024, 128, 64, 32, 16])
  })

  it('never exceeds its limit and reserve, however many owners there are', () => {
    for (const limit of [0, 1, 7, 1_000]) {
      const total = fill(limit, 100).reduce((sum, own) => sum + own)
      assert.ok(total >= limit && total <= limit * (1 + RESERVE))
    }
  })
})
