import assert from 'node:assert/strict'
import fc from 'fast-check'
import { covers } from '../../../../src/base/core/topic-pattern.ts'
import { matches, overlaps } from '../../../../src/security/authorization/core/pattern.ts'

const tokens = fc.array(fc.constantFrom('a', 'ab', '*', '>', ''), { minLength: 1, maxLength: 4 })
const pattern = tokens.map((list) => list.filter((token, i) => token !== '>' || i === list.length - 1).join('.'))
const names = ['a', 'ab', 'a.a', 'a.ab', 'ab.a', 'ab.ab', 'a.a.a', 'ab.a.ab', 'a.ab.a.a']

describe('rule patterns', () => {
  it('match like topic patterns, except for a lone *', () => {
    fc.assert(
      fc.property(pattern, pattern, (one, other) => {
        assert.equal(matches(one, other), one === '*' || one === other || covers(one, other))
      }),
      { numRuns: 5_000 }
    )
  })

  it('overlap if some name matches both', () => {
    fc.assert(
      fc.property(pattern, pattern, (one, other) => {
        const shared = names.some((name) => matches(one, name) && covers(other, name))
        assert.ok(!shared || overlaps(one, other), `${one} and ${other}`)
      }),
      { numRuns: 5_000 }
    )
  })
})
