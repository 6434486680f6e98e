import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Case, job, latestRelease, rate } from '../../scripts/bench/cases/types.ts'
import { Comparison } from '../../scripts/bench/harness/compare.ts'
import { measureInSlices } from '../../scripts/bench/harness/pair.ts'
import { measureSolosInSlices } from '../../scripts/bench/harness/solo.ts'

describe('the comparison with the latest release [fast]', () => {
  const ours = job({ contender: 'ours', pattern: 'requests', messages: 100 })
  const pace = { runs: 3, divisor: 1, maxSize: Infinity, baselines: Infinity, used: false }
  const measured = (messages: number) => ({ messages, seconds: 1, cpuSeconds: 1, peakMiB: 1 })

  it('takes the ratio within each run, and measures other baselines separately', async () => {
    const rates = [
      { ours: 100, release: 125 },
      { ours: 200, release: 100 },
      { ours: 360, release: 400 }
    ]
    const first: string[] = []
    const sideOf = ({ released }) => (released ? 'release' : 'ours')
    const benchmark: Case = {
      name: 'case',
      unit: 'requests/s',
      measure: async ({ contender }) => measured(contender === 'ours' ? 30 : 10),
      measureBoth: async (one, other) => {
        const run = rates[first.push(sideOf(one)) - 1]!
        return [measured(run[sideOf(one)]), measured(run[sideOf(other)])]
      },
      value: rate,
      ours,
      against: [{ job: { ...ours, contender: 'peer' } }, latestRelease({ ours, unit: 'requests/s' })]
    }
    const rows = await new Comparison(() => {}).compare(benchmark, pace)
    assert.deepEqual(
      rows.map((row) => [row.case, row.ratio, row.met]),
      [
        ['case/peer', 3, undefined],
        ['case/release', 0.9, false]
      ]
    )
    assert.deepEqual(first, ['ours', 'release', 'ours'])
  })

  const plain: Case = {
    name: 'case',
    unit: 'requests/s',
    measure: async ({ messages }) => measured(messages),
    value: rate,
    ours,
    against: []
  }

  it('counts a difference under 10 % as level, but not against a limit or a higher goal', async () => {
    const peer = (messages: number) => ({ job: { ...ours, messages } })
    const goals = [
      [{ ...peer(109), atLeast: 1 }, true],
      [{ ...peer(111), atLeast: 1 }, false],
      [{ ...peer(92), atMost: 1 }, true],
      [{ ...peer(90), atMost: 1 }, false],
      [{ ...peer(51), atLeast: 2 }, false],
      [{ name: 'limit', limit: 101, atLeast: 1 }, false]
    ] as const
    const rows = await new Comparison(() => {}).compare({ ...plain, against: goals.map(([against]) => against) }, pace)
    assert.deepEqual(
      rows.map(({ met }) => met),
      goals.map(([, met]) => met)
    )
  })

  it('measures a case that mostly waits concurrently, and keeps its runs in order', async () => {
    let [started, running, peak] = [0, 0, 0]
    const measure = async () => {
      const position = ++started
      peak = Math.max(peak, ++running)
      await sleep(10 - position)
      running--
      return measured(position)
    }
    const against = [{ job: { ...ours, contender: 'peer' } }]
    const benchmark: Case = { name: 'case', unit: 'requests/s', concurrency: 4, measure, value: rate, ours, against }
    const [row] = await new Comparison(() => {}).compare(benchmark, pace)
    assert.equal(peak, 4)
    assert.deepEqual(row!.samples, { value: [2, 3, 6], baseline: [1, 4, 5] })
  })

  it('measures a pair once for all cases that share it', async () => {
    let runs = 0
    const measureBoth: Case['measureBoth'] = async () => [measured(++runs), measured(1)]
    const comparison = new Comparison(() => {})
    for (const name of ['heap', 'cpu'])
      await comparison.compare({ ...plain, name, measureBoth, against: [latestRelease(plain)] }, pace)
    assert.equal(runs, pace.runs)
  })

  it('divides the proposals of both versions into slices [slow]', async function () {
    if (process.platform !== 'linux') this.skip()
    this.timeout(120_000)
    const proposals = { ...ours, pattern: 'consensus-lone' } as const
    for (const { messages, p50, peakMiB } of await measureSolosInSlices(proposals, proposals)) {
      assert.equal(messages, 100)
      assert.ok(p50! > 0 && peakMiB > 0, `p50 ${p50}, ${peakMiB} MiB`)
    }
  })

  it('gives both versions the same number of messages [slow]', async function () {
    this.timeout(60_000)
    for (const { messages, seconds, p50, p99 } of await measureInSlices(ours, ours)) {
      assert.equal(messages, 200)
      assert.ok(seconds > 0 && p50! > 0 && p99! >= p50!, `${seconds} s, p50 ${p50}, p99 ${p99}`)
    }
  })
})
