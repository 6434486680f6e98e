import assert from 'node:assert/strict'
import fc from 'fast-check'
import { MAX_GAPS } from '../../../protocols/gossip/constants.ts'
import { SeenWrites } from '../../../src/gossip/core/seen-writes.ts'

/** Numbers with a gap after each. */
const scattered = (count: number, from: number): number[] => {
  return Array.from({ length: count }, (_, i) => [from + 4 * i, from + 4 * i]).flat()
}

describe('the seen writes of one writer', () => {
  it('match a plain set', () => {
    const number = fc.integer({ min: 1, max: 3_000 })
    const range = fc.tuple(number, fc.nat({ max: 20 })).map(([first, more]) => [first, first + more])
    fc.assert(
      fc.property(fc.array(fc.oneof({ weight: 9, arbitrary: number }, range), { maxLength: 1_500 }), (steps) => {
        const [seen, plain] = [new SeenWrites(), new Set<number>()]
        for (const step of steps) {
          const [first, last] = typeof step === 'number' ? [step, step] : (step as [number, number])
          if (typeof step === 'number') seen.add(step)
          else seen.cover([first, last])
          for (let i = first; i <= last; i++) plain.add(i)
        }
        assert.equal(seen.last, Math.max(0, ...plain))
        for (let i = 1; i < 3_050; i++) assert.equal(seen.has(i), plain.has(i), `${i}`)
        const { bounds } = seen
        for (let i = 1; i < bounds.length; i++) assert.ok(bounds[i]! >= bounds[i - 1]! + (i % 2 === 0 ? 2 : 0))
        const count = bounds.reduce((sum, bound, i) => sum + (i % 2 === 0 ? 1 - bound : bound), 0)
        assert.equal(count, plain.size)
      }),
      { numRuns: 100 }
    )
  })

  it('close the oldest gaps at the limit [slow]', () => {
    const seen = new SeenWrites()
    seen.cover(scattered(MAX_GAPS, 1))
    for (let i = 0; i < MAX_GAPS; i++) seen.add(3 + 4 * i)
    assert.equal(seen.bounds.length, 2 * MAX_GAPS)
    assert.deepEqual([seen.has(2), seen.has(4 * MAX_GAPS - 2)], [true, false])
  })
})
