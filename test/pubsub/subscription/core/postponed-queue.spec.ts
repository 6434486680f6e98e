import assert from 'node:assert/strict'
import { LeaseQueue } from '../../../../src/pubsub/subscription/core/lease-queue.ts'
import { PostponedQueue } from '../../../../src/pubsub/subscription/core/postponed-queue.ts'

const limits = { highWatermark: 3, lowWatermark: 1, maxQueue: { messages: 4, bytes: 400 } }

describe('a postponed item', () => {
  it('frees queue capacity and returns in its original order', () => {
    const queue = new LeaseQueue<string>(limits)
    const postponed = new PostponedQueue(queue, limits.maxQueue)
    for (const item of ['a', 'b', 'c']) queue.push(item, 10)
    postponed.begin('host')
    for (let lease = queue.lease(); lease !== undefined; lease = queue.lease()) postponed.add('host', lease)
    assert.deepEqual([queue.length, queue.bytes, queue.pressed], [0, 0, false])
    queue.push('d', 10)
    postponed.end('host')
    assert.deepEqual([queue.length, postponed.has('host')], [4, false])
    const again = Array.from({ length: 4 }, () => queue.lease()!)
    assert.deepEqual(
      again.map(({ item, attempts }) => [item, attempts]),
      ['a', 'b', 'c', 'd'].map((item) => [item, 1])
    )
  })

  it("is subject to the queue's limits", () => {
    const queue = new LeaseQueue<number>(limits)
    const postponed = new PostponedQueue(queue, limits.maxQueue)
    postponed.begin('host')
    let taken = 0
    for (; taken < 10 && !postponed.isFull; taken++) {
      queue.push(taken, 10)
      postponed.add('host', queue.lease()!)
    }
    assert.equal(taken, 4)
    postponed.end('host')
    assert.equal(postponed.isFull, false)
    postponed.begin('host')
    postponed.add('host', { ...queue.lease()!, bytes: 400 })
    assert.equal(postponed.isFull, true)
  })
})
