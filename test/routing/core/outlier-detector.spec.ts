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
