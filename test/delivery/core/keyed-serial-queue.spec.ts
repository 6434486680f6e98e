import assert from 'node:assert/strict'
import fc from 'fast-check'
import { KeyedSerialQueue } from '../../../src/delivery/core/keyed-serial-queue.ts'

describe('KeyedSerialQueue', () => {
  it('admits one item per key at a time, in FIFO order', () => {
    const steps = fc.array(fc.record({ key: fc.constantFrom('a', 'b', 'c'), arrives: fc.boolean() }), { maxLength: 60 })
    fc.assert(
      fc.property(steps, (steps) => {
        const convoys = new KeyedSerialQueue<number>()
        const came = new Map<string, number[]>()
        const begun = new Map<string, number[]>()
        const busy = new Set<string>()
        const begin = (key: string, item: number): void => {
          assert.ok(!busy.has(key))
          busy.add(key)
          begun.set(key, [...(begun.get(key) ?? []), item])
        }
        const end = (key: string): void => {
          busy.delete(key)
          const next = convoys.next(key)
          if (next !== undefined) begin(key, next)
        }
        for (const [item, { key, arrives }] of steps.entries()) {
          if (arrives) {
            came.set(key, [...(came.get(key) ?? []), item])
            if (convoys.enter(key, item)) begin(key, item)
          } else if (busy.has(key)) end(key)
        }
        for (const key of came.keys()) while (busy.has(key)) end(key)
        assert.deepEqual(begun, came)
        assert.equal(convoys.waiting, 0)
      })
    )
  })

  it('returns waiting items on clear, and frees a key when its holder ends', () => {
    const convoys = new KeyedSerialQueue<string>()
    assert.ok(convoys.enter('a', 'first'))
    assert.ok(!convoys.enter('a', 'second'))
    assert.deepEqual(
      convoys.extract(() => true),
      ['second']
    )
    assert.ok(!convoys.enter('a', 'third'))
    assert.equal(convoys.next('a'), 'third')
    assert.equal(convoys.next('a'), undefined)
    assert.ok(convoys.enter('a', 'fourth'))
  })
})
