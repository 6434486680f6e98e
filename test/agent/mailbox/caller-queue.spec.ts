import assert from 'node:assert/strict'
import fc from 'fast-check'
import type { Message } from '../../../protocols/envelope/message/message.ts'
import { CallerQueue } from '../../../src/agent/mailbox/caller-queue.ts'

const LIMITS = { highWatermark: 20, lowWatermark: 5, maxQueue: { messages: 40, bytes: 4_000 } }

function itemOf(peer: string, agent: string, ordered = false) {
  const guarantee = { mode: 'at-most-once', ordering: ordered ? 'causal' : 'none' }
  return { peer, ordered, message: { source: `phoenix://${peer}/${agent}`, guarantee } as Message }
}
type Item = ReturnType<typeof itemOf>

describe('CallerQueue', () => {
  for (const [limit, bytes, count] of [
    ['count', 1, 40],
    ['byte', 200, 20]
  ] as const) {
    it(`gives a lone caller its whole ${limit} limit, and keeps a reserve for others`, () => {
      const queue = new CallerQueue<Item>(LIMITS)
      for (let n = 0; n < 100; n++) queue.push(itemOf('a', `heavy?source=${n}`), bytes)
      assert.equal(queue.length, count)
      assert.ok(queue.push(itemOf('a', 'light'), bytes))
      for (let n = 0; n < 100; n++) queue.push(itemOf('a', `${n}`), bytes)
      assert.ok(queue.push(itemOf('b', 'light'), bytes))
      assert.ok([queue.shift()!.peer, queue.shift()!.peer].includes('b'))
    })
  }

  it('loses nothing, stays bounded, and keeps the order of each caller and of ordered messages [slow]', () => {
    const name = fc.constantFrom('a', 'b', 'c')
    const push = fc.tuple(name, name, fc.boolean(), fc.nat(400))
    const step = fc.oneof(push, push, fc.constantFrom('shift', 'shift', 'shift', 'evict', 'extract'))
    fc.assert(
      fc.property(fc.array(step, { maxLength: 200, size: 'max' }), (steps) => {
        const queue = new CallerQueue<Item>(LIMITS)
        let model: Item[] = []
        const remove = (...items: Item[]): unknown => (model = model.filter((item) => !items.includes(item)))
        for (const step of steps) {
          if (typeof step !== 'string') {
            const item = itemOf(step[0], step[1], step[2])
            if (queue.push(item, step[3])) model.push(item)
          } else if (step === 'extract') {
            const some = model.filter((_, index) => index % 7 === 1)
            assert.deepEqual(
              queue.extract((item) => some.includes(item)),
              some
            )
            remove(...some)
          } else if (model.length === 0) assert.equal(queue.shift(), undefined)
          else if (step === 'evict') remove(queue.evict())
          else {
            const next = queue.peek()!
            assert.equal(queue.shift(), next)
            const precedes = (item: Item) =>
              item.message.source === next.message.source || (item.ordered && next.ordered)
            assert.equal(model.find(precedes), next)
            remove(next)
          }
          assert.equal(queue.length, model.length)
          assert.ok(queue.length <= 50 && queue.bytes <= 5_000)
        }
      })
    )
  })
})
