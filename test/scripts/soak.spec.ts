import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { BOUNDS, withSmallBounds } from '../../scripts/soak/bounds.ts'
import { Ledger } from '../../scripts/soak/ledger.ts'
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
    const problems = problemsWith((minute) => ({ heap: 30_000 * minute, buffers: 30_000 * minute }))
    assert.deepEqual(problems, ['memory grew by 0.060 MB a minute'])
  })

  it('fails a workload that stalls or keeps failing', () => {
    assert.match(problemsWith(() => ({ operations: { send: { succeeded: 5, failed: 0 } } })).join(), /0 successes/)
    assert.match(problemsWith((n) => ({ operations: { send: { succeeded: n, failed: n } } })).join(), /14 failures/)
  })
})

describe('the ledger of the soak test', () => {
  it('accepts reports in either order, repeats, and open items after it has closed', () => {
    const ledger = new Ledger()
    for (const kind of ['finished', 'accepted', 'finished'] as const) ledger.record({ kind, item: 'job 1' })
    ledger.close()
    ledger.record({ kind: 'accepted', item: 'job 2' })
    assert.deepEqual(ledger.problems(), [])
  })

  it('fails for a single fault or lost item', () => {
    const ledger = new Ledger()
    ledger.record({ kind: 'accepted', item: 'job 1' })
    ledger.record({ kind: 'fault', message: 'a gap' })
    assert.deepEqual(ledger.problems(), ['faults (1): a gap', 'unfinished items (1): job 1'])
  })
})

describe('the small bounds of the soak test', () => {
  it('match the source', () => {
    for (const file of Object.keys(BOUNDS)) {
      const source = readFileSync(new URL(`../../${file}`, import.meta.url), 'utf8')
      assert.notEqual(withSmallBounds(file, source), source, file)
    }
  })
})
