import assert from 'node:assert/strict'
import fc from 'fast-check'
import { IntrusiveSet } from '../../../src/base/core/collections/intrusive-set.ts'

describe('IntrusiveSet', () => {
  it('matches a Set', () => {
    fc.assert(
      fc.property(fc.array(fc.nat(20), { maxLength: 200 }), (picks) => {
        const members = Array.from({ length: 21 }, () => ({ setIndex: -1 }))
        const roster = new IntrusiveSet<{ setIndex: number }>()
        const model = new Set<object>()
        for (const pick of picks) {
          const member = members[pick]!
          if (model.delete(member)) roster.delete(member)
          else {
            model.add(member)
            roster.add(member)
          }
          assert.deepEqual(new Set<object>(roster.values()), model)
        }
        roster.delete({ setIndex: -1 })
        assert.equal(roster.values().length, model.size)
      })
    )
  })
})
