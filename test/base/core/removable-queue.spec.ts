import assert from 'node:assert/strict'
import fc from 'fast-check'
import { RemovableQueue } from '../../../src/base/core/collections/removable-queue.ts'

interface Person {
  name: number
  gone: boolean
}

describe('RemovableQueue', () => {
  it('matches a queue with removal under random operations', () => {
    const step = fc.tuple(fc.constantFrom('push', 'push', 'unshift', 'shift', 'leave', 'leave'), fc.nat(200))
    fc.assert(
      fc.property(fc.array(step, { maxLength: 600 }), (steps) => {
        const line = new RemovableQueue<Person>()
        const model: Person[] = []
        let name = 0
        /** No member is gone. Those still occupy slots, which would make `behind` inexact. */
        let whole = true
        for (const [what, pick] of steps) {
          const person = { name: name++, gone: false }
          if (what === 'push') {
            line.push(person)
            model.push(person)
          } else if (what === 'unshift') {
            const behind = whole ? pick % (model.length + 1) : 0
            line.unshift(person, behind)
            model.splice(behind, 0, person)
          } else if (what === 'shift') {
            const expected = model.shift()
            assert.equal(line.shift(), expected)
            if (expected === undefined) whole = true
          } else if (model.length > 0) {
            const [left] = model.splice(pick % model.length, 1)
            left!.gone = true
            line.forget()
            whole = false
          }
          assert.equal(line.length, model.length)
        }
        assert.deepEqual([...line], model)
      })
    )
  })
})
