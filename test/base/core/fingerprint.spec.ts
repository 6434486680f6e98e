import assert from 'node:assert/strict'
import { summand, withMember } from '../../../src/base/core/fingerprint.ts'

describe('the fingerprint of a set', () => {
  const sumOf = (...texts: string[]): number => texts.map(summand).reduce(withMember)

  it('tells which of two members has the later version, also by the bits of a bucket', () => {
    for (let i = 0; i < 5_000; i++) {
      const [ours, theirs] = [sumOf(`a-${i} 3`, `c-${i} 2`), sumOf(`a-${i} 2`, `c-${i} 3`)]
      assert.notEqual(ours % 2 ** 31, theirs % 2 ** 31)
    }
  })

  it('tells apart the pairs of writes of one writer', () => {
    for (let writer = 0; writer < 200; writer++) {
      const sums: number[] = []
      for (let a = 0; a < 10; a++) for (let b = 0; b < a; b++) sums.push(sumOf(`${writer} ${a}`, `${writer} ${b}`))
      assert.equal(new Set(sums).size, sums.length)
    }
  })
})
