import assert from 'node:assert/strict'
import { ALONE, type Case, job, rate } from '../../scripts/bench/cases/types.ts'
import { Comparison } from '../../scripts/bench/harness/compare.ts'
import { describeDepartures } from '../../scripts/bench/ours/large-mesh/departures.ts'

describe('a failed benchmark run', () => {
  it('fails every case that shares it, and is not measured again', async () => {
    let runs = 0
    const measure: Case['measure'] = async () => {
      if (++runs === 2) throw new Error('second run')
      return { messages: 1, seconds: 1, cpuSeconds: 1, peakMiB: 1 }
    }
    const ours = job({ contender: 'ours', pattern: 'large-mesh', messages: 1 })
    const pace = { runs: 3, divisor: 1, maxSize: Infinity, baselines: Infinity, used: false }
    const comparison = new Comparison(() => {})
    for (const name of ['join', 'idle']) {
      const benchmark: Case = { name, unit: 's', measure, value: rate, ours, against: [ALONE] }
      await assert.rejects(comparison.compare(benchmark, pace), /second run/)
    }
    assert.equal(runs, 2)
  })

  it('says which node reported which, and why', () => {
    const report = (at: number, reporter: string, cause: string) => ({
      at,
      reporter,
      subject: 'x',
      cause,
      accusers: ['a']
    })
    const reports = [report(3_000, 'c', 'reported'), report(2_500, 'b', 'reported'), report(2_000, 'a', 'silent')]
    assert.deepEqual(describeDepartures(reports, 1_000), [
      '1.0 s: a dropped x (silent; accusers: a)',
      '1.5 s: b, c dropped x (reported; accusers: a)'
    ])
  })
})
