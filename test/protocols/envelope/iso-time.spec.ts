import assert from 'node:assert/strict'
import { isLastTime, isoTime, msOf } from '../../../protocols/envelope/message/iso-time.ts'

const NOON = Date.UTC(2026, 11, 24, 12)

describe('ISO time strings', () => {
  it('match Date regardless of earlier calls', () => {
    const before = [-1.5, -1, 0, 7]
    const near = [0, 0, 1, 999, 1_000, 999, 0.5, 1, 60_000, 1.25, 2].map((ms) => NOON + ms)
    for (const ms of [...before, ...near, ...before]) assert.equal(isoTime(ms), new Date(ms).toISOString())
  })

  it('round-trip, with the latest value cached', () => {
    const [first, last] = [isoTime(NOON), isoTime(NOON + 1)]
    assert.deepEqual([isLastTime(first), isLastTime(last)], [false, true])
    assert.deepEqual([msOf(first), msOf(last)], [NOON, NOON + 1])
  })
})
