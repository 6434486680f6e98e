import assert from 'node:assert/strict'
import { problemsOf, type Sample } from '../../scripts/soak/verdict.ts'

function problemsWith(change: (minute: number) => Partial<Sample>): string[] {
  const samples = Array.from({ length: 30 }, (_, minute) => {
    const operations = { send: { succeeded: 10 * minute, failed: 0 } }
    return { minute, heap: 50e6, buffers: 2e6, cpuSeconds: 0, operations, ...change(minute) }
  })
  return problemsOf(samples, { memory: true })
}

describe('the verdict of the soak test', () => {
  it('ignores growth in the first half', () => {
    assert.deepEqual(
      problemsWith((minute) => ({ heap: 1e6 * Math.min(minute, 15) })),
      []
    )
  })

  it('adds the growth of heap and buffers', () => {
    const problems = problemsWith((minute) => ({ heap: 60_000 * minute, buffers: 60_000 * minute }))
    assert.deepEqual(problems, ['memory grew by 0.120 MB a minute'])
  })

  it('fails a workload that stalls or keeps failing', () => {
    assert.match(problemsWith(() => ({ operations: { send: { succeeded: 5, failed: 0 } } })).join(), /0 successes/)
    assert.match(problemsWith((n) => ({ operations: { send: { succeeded: n, failed: n } } })).join(), /14 failures/)
  })
})
