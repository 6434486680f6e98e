import assert from 'node:assert/strict'
import { TraceQuota } from '../../../src/telemetry/core/trace-quota.ts'

describe('TraceQuota', () => {
  it('admits a rare destination after many busy ones, and bounds each interval', () => {
    const quota = new TraceQuota()
    const busy = () => Array.from({ length: 1_000 }, (_, i) => quota.admits(`busy-${i % 50}`)).filter(Boolean).length
    assert.equal(busy(), 0)
    quota.refill()
    assert.equal(busy(), 15)
    quota.refill()
    assert.deepEqual([busy(), quota.admits('rare'), quota.admits('rare')], [10, true, false])
  })
})
