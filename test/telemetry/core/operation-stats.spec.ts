import assert from 'node:assert/strict'
import { BUCKETS, DurationHistogram } from '../../../src/telemetry/core/duration-histogram.ts'
import { OperationStats } from '../../../src/telemetry/core/operation-stats.ts'

describe('OperationStats', () => {
  it('always counts, and times only while the stopwatch runs', () => {
    let now = 0
    const stopwatch = { running: false, now: () => now }
    const durations = new DurationHistogram()
    const tally = new OperationStats(stopwatch, durations)
    const untimed = tally.begin()
    stopwatch.running = true
    const timed = tally.begin()
    now = 3
    tally.end(untimed)
    tally.end(timed)
    assert.deepEqual([tally.begun, tally.timed, tally.ms], [2, 1, 3])
    assert.deepEqual([durations.count, durations.sum], [1, 3])
  })

  it('times an operation that started at 0', () => {
    const durations = new DurationHistogram()
    const tally = new OperationStats({ running: true, now: () => 0 }, durations)
    tally.end(tally.begin())
    assert.equal(durations.count, 1)
  })
})

describe('DurationHistogram', () => {
  it('uses the first bucket that fits, or the overflow bucket', () => {
    const durations = new DurationHistogram()
    for (const ms of [0, ...BUCKETS, 1e9]) durations.note(ms)
    assert.deepEqual(durations.buckets, [2, ...BUCKETS.slice(1).map(() => 1), 1])
    assert.equal(durations.count, BUCKETS.length + 2)
  })
})
