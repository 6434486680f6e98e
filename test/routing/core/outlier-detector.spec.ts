import assert from 'node:assert/strict'
import { OutlierDetector } from '../../../src/routing/core/outlier-detector.ts'

/** Each letter of `pool` is a worker. */
function setUp(pool: string) {
  const detector = new OutlierDetector<string>()
  /** Returns the length of the ejection that the last failure caused, if any. */
  const fail = (worker: string, times = 1, now = 0): number | undefined =>
    Array.from({ length: times }, () => detector.failed(worker, now, () => pool)).at(-1)
  const ejected = (now = 0): string => [...pool].filter((worker) => detector.isEjected(worker, now)).join('')
  return { detector, fail, ejected }
}

describe('OutlierDetector', () => {
  it('ejects a worker for 10 s at its fifth failure', () => {
    const { fail, ejected } = setUp('ab')
    fail('a', 4)
    assert.equal(ejected(), '')
    assert.equal(fail('a'), 10_000)
    assert.deepEqual([ejected(9_999), ejected(10_000)], ['a', ''])
  })

  it('ignores the results that arrive during an ejection', () => {
    const { detector, fail, ejected } = setUp('ab')
    fail('a', 5)
    assert.equal(fail('a', 1, 5_000), undefined)
    detector.succeeded('a', 5_000)
    assert.equal(ejected(9_999), 'a')
    assert.equal(fail('a', 1, 10_000), 20_000)
  })

  it('doubles the ejection at each failure on probation, up to five minutes', () => {
    const { fail } = setUp('ab')
    fail('a', 4)
    assert.deepEqual(
      Array.from({ length: 7 }, (_, round) => fail('a', 1, round * 300_000)),
      [10_000, 20_000, 40_000, 80_000, 160_000, 300_000, 300_000]
    )
  })

  it('clears the record at a success on probation', () => {
    const { detector, fail } = setUp('ab')
    fail('a', 5)
    detector.succeeded('a', 10_000)
    assert.equal(fail('a', 4, 10_000), undefined)
    assert.equal(fail('a', 1, 10_000), 10_000)
  })

  it('ejects no worker if all fail at the same rate', () => {
    const { detector, fail, ejected } = setUp('abc')
    for (let round = 0; round < 50; round++) {
      for (const worker of 'abc') fail(worker)
      for (const worker of 'abc') detector.succeeded(worker, 0)
    }
    assert.equal(ejected(), '')
  })

  it('ejects at most half of the pool until another worker succeeds, and never the last worker', () => {
    const { detector, fail, ejected } = setUp('abcd')
    for (const worker of 'abc') fail(worker, 5)
    assert.equal(ejected(), 'ab')
    detector.succeeded('d', 0)
    fail('c')
    assert.equal(ejected(), 'abc')
    fail('d', 20)
    assert.equal(ejected(), 'abc')
  })

  it('forgets a worker that has left', () => {
    const { detector, fail, ejected } = setUp('ab')
    fail('a', 5)
    detector.forget('a')
    fail('a', 4)
    assert.equal(ejected(), '')
  })
})

describe('OutlierDetector as the judge of a pool', () => {
  const job = (id: string, runs = 0, more = {}) => ({ id, runs, isLast: false, patience: 0, ...more })

  /** The workers in `proven` have finished a job. */
  function poolOf(pool: string, proven = pool) {
    const detector = new OutlierDetector<string>()
    for (const worker of proven) detector.itemSucceeded(worker, 0)
    const fail = (worker: string, jobs: string, now = 0, began = now): void => {
      for (const id of jobs) {
        detector.failed(worker, now, () => pool)
        detector.itemFailed(worker, id, began, now, () => pool)
      }
    }
    const probe = (now: number, jobs = [job('x')], workers = pool) =>
      detector.nextProbe(
        now,
        () => jobs,
        (one) => one,
        () => workers
      )?.id
    return { detector, fail, probe }
  }

  it('needs five different jobs in a row, or three if the pool has never finished one', () => {
    for (const [proven, before] of [
      ['a', '11112234'],
      ['', '1122']
    ] as const) {
      const { detector, fail } = poolOf('a', proven)
      fail('a', before)
      assert.equal(detector.isFailing(0), false)
      fail('a', '9')
      assert.equal(detector.isFailing(0), true)
    }
  })

  it('blames one worker of two, and neither once both fail', () => {
    const { detector, fail } = poolOf('ab')
    fail('a', '12345678')
    assert.deepEqual([detector.isFailing(0), detector.isEjected('a', 0)], [false, true])
    fail('b', '9')
    assert.equal(detector.isFailing(0), true)
    detector.itemSucceeded('b', 0)
    assert.deepEqual([detector.isFailing(0), detector.isEjected('a', 0)], [false, false])
  })

  it('takes no success of an earlier run for a recovery, and forgets an idle pool', () => {
    const { detector, fail } = poolOf('a')
    fail('a', '12345', 1_000)
    detector.itemSucceeded('a', 999)
    assert.deepEqual([detector.isFailing(300_999), detector.isFailing(301_000)], [true, false])
  })

  it('probes with the fewest runs, oldest and newest in turn, and passes the probes between workers', () => {
    const { detector, fail, probe } = poolOf('ab')
    fail('a', '123')
    fail('b', '45')
    const jobs = [
      job('tired', 2),
      job('oldest'),
      job('between'),
      job('newest'),
      job('retried', 1),
      job('frail', 0, { isLast: true })
    ]
    assert.equal(probe(10, jobs), 'oldest')
    fail('a', '6', 10)
    assert.deepEqual([detector.isEjected('a', 10), detector.isEjected('b', 10)], [true, false])
    assert.equal(probe(2_000, jobs), 'newest')
    fail('b', '7', 2_000)
    assert.equal(detector.isEjected('a', 2_000), false)
  })

  it('runs one probe at a time, and trusts one that outlasts the failures only once', () => {
    const { detector, fail, probe } = poolOf('a')
    fail('a', '12345')
    assert.deepEqual([probe(0), probe(2_999), probe(3_000)], ['x', undefined, undefined])
    assert.equal(detector.isFailing(3_000), false)
    fail('a', '12345')
    assert.deepEqual([probe(0), probe(2_999), probe(3_000)], ['x', undefined, 'x'])
    fail('a', '6', 5_500, 3_000)
    assert.deepEqual([probe(5_500), probe(10_499), probe(10_500)], ['x', undefined, 'x'])
  })

  it('lets origins take turns, and passes over a job that keeps postponing itself', () => {
    const { detector, fail, probe } = poolOf('a')
    fail('a', '12345')
    const jobs = [job('poller', 9), job('a1'), job('b', 0, { origin: 'b' }), job('a2')]
    const picks = [0, 1_000, 2_000].map((now) => {
      const id = probe(now, jobs)
      detector.itemEnded(now, now)
      return id
    })
    assert.deepEqual(picks, ['a1', 'b', 'a1'])
    assert.equal(probe(30_000, jobs), 'b')
    detector.itemEnded(30_000, 30_000)
    assert.equal(detector.isFailing(30_000), false)
  })

  it('keeps last retries out of the probes of the first 3 s', () => {
    const { fail, probe } = poolOf('a')
    fail('a', '12345')
    const last = [job('x', 3, { isLast: true, patience: 5_000 })]
    assert.deepEqual([probe(2_999, last), probe(3_000, last)], [undefined, 'x'])
  })

  it('keeps last retries for 150 s while no worker has finished a job, unless a new one joins', () => {
    const last = [job('x', 3, { isLast: true, patience: 300_000 })]
    for (const [now, workers] of [
      [150_000, 'a'],
      [3_001, 'ab']
    ] as const) {
      const { fail, probe } = poolOf('a', '')
      fail('a', '123')
      assert.deepEqual([probe(now - 1, last), probe(now, last, workers)], [undefined, 'x'])
    }
  })
})
