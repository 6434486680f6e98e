import assert from 'node:assert/strict'
import fc from 'fast-check'
import { RangeSet } from '../../../src/base/core/collections/range-set.ts'

const number = fc.integer({ min: 1, max: 40 })
const steps = fc.array(fc.record({ deed: fc.constantFrom('add', 'add', 'add', 'delete', 'dropBelow'), number }), {
  maxLength: 120
})

function boundsOf(set: ReadonlySet<number>): number[] {
  const bounds: number[] = []
  for (const number of [...set].sort((a, b) => a - b)) {
    if (bounds.at(-1) === number - 1) bounds[bounds.length - 1] = number
    else bounds.push(number, number)
  }
  return bounds
}

describe('RangeSet', () => {
  it('matches a Set, using the fewest ranges', () => {
    fc.assert(
      fc.property(steps, (list) => {
        const ranges = new RangeSet()
        let naive = new Set<number>()
        for (const { deed, number } of list) {
          ranges[deed as 'add'](number)
          if (deed === 'add') naive.add(number)
          else if (deed === 'delete') naive.delete(number)
          else naive = new Set([...naive].filter((one) => one >= number))
          assert.deepEqual(ranges.bounds, boundsOf(naive))
          for (let one = 0; one <= 42; one++) assert.equal(ranges.has(one), naive.has(one), `${one}`)
        }
      }),
      { numRuns: 500 }
    )
  })

  it('adds a range as it would each number', () => {
    const few = fc.array(number, { maxLength: 20 })
    fc.assert(
      fc.property(few, number, number, (numbers, one, other) => {
        const [first, last] = one < other ? [one, other] : [other, one]
        const [covered, added] = [new RangeSet(), new RangeSet()]
        for (const ranges of [covered, added]) for (const each of numbers) ranges.add(each)
        covered.cover(first, last)
        for (let each = first; each <= last; each++) added.add(each)
        assert.deepEqual(covered.bounds, added.bounds)
      }),
      { numRuns: 500 }
    )
  })

  it('stores consecutive numbers as one range', () => {
    const ranges = new RangeSet()
    for (let number = 1; number <= 100_000; number++) ranges.add(number)
    assert.deepEqual(ranges.bounds, [1, 100_000])
    assert.equal(ranges.count, 1)
    ranges.clear()
    assert.equal(ranges.count, 0)
  })
})
