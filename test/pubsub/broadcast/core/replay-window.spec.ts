import assert from 'node:assert/strict'
import fc from 'fast-check'
import { ReplayWindow } from '../../../../src/pubsub/broadcast/core/replay-window.ts'

const limits = { validity: 60_000, skew: 10_000 }
const START = 1_000_000

describe('the replay window', () => {
  it('excludes packets from before the start, an eviction or the validity period', () => {
    const recency = new ReplayWindow(START, limits)
    assert.equal(recency.accepts(START - 1, START + 5), false, 'before this node started')
    assert.equal(recency.accepts(START, START + 5), true)
    assert.equal(recency.accepts(START, START + 70_001), false, 'older than the validity and the skew')
    recency.forgot(START + 10)
    assert.equal(recency.accepts(START + 10, START + 20), false, 'of a stream that may have been forgotten')
    assert.equal(recency.accepts(START + 11, START + 20), true)
  })

  it('accepts future timestamps within the skew once the lead is stored', () => {
    const recency = new ReplayWindow(START, limits)
    const now = START + 100
    assert.equal(recency.accepts(now + 300, now), false)
    assert.equal(recency.leadOf(now + 300, now), 512)
    recency.remembered(512)
    assert.equal(recency.leadOf(now + 300, now), undefined)
    assert.equal(recency.accepts(now + 300, now), true)
    assert.equal(recency.leadOf(now + 10_001, now), undefined)
  })

  it('rejects previously accepted packets after a restart, under any skew', () => {
    const ms = fc.integer({ min: 0, max: 200_000 })
    fc.assert(
      fc.property(fc.integer({ min: -9_000, max: 9_000 }), ms, ms, ms, (offset, heard, down, later) => {
        const former = new ReplayWindow(START, limits)
        const time = START + heard + offset
        const lead = former.leadOf(time, START + heard)
        if (lead !== undefined) former.remembered(lead)
        if (!former.accepts(time, START + heard)) return
        const restarted = START + heard + 1 + down
        const next = new ReplayWindow(restarted, limits)
        next.resume(lead ?? 0, restarted)
        assert.equal(next.accepts(time, restarted + later), false)
      })
    )
  })
})
