import assert from 'node:assert/strict'
import { LeaseQueue } from '../../../../src/pubsub/subscription/core/lease-queue.ts'

const limits = { highWatermark: 3, lowWatermark: 1, maxQueue: { messages: 6, bytes: 600 } }

describe('a lease queue', () => {
  it('counts a delivered item until it is acknowledged', () => {
    const queue = new LeaseQueue<string>(limits)
    for (const item of ['a', 'b', 'c']) queue.push(item, 10)
    const [a, b] = [queue.lease()!, queue.lease()!]
    assert.deepEqual([a.item, b.item, queue.length, queue.bytes, queue.pressed], ['a', 'b', 3, 30, true])
    queue.acknowledge(a)
    assert.deepEqual([queue.length, queue.pressed], [2, true])
    queue.acknowledge(b)
    assert.deepEqual([queue.length, queue.bytes, queue.pressed], [1, 10, false])
  })

  it('builds the items of a series when they are leased, and keeps them in order', () => {
    const queue = new LeaseQueue<string>(limits)
    const built: string[] = []
    const leaseOf = (index: number, serial: number) => {
      built.push('bcd'[index]!)
      return { item: built.at(-1)!, bytes: 10, serial, attempts: 0 }
    }
    queue.push('a', 1)
    queue.pushSeries({ length: 3, bytes: 30, leaseOf })
    queue.push('e', 1)
    assert.deepEqual([queue.length, queue.bytes, queue.pressed], [5, 32, true])
    const [a, b, c] = [queue.lease()!, queue.lease()!, queue.lease()!]
    assert.deepEqual(built, ['b', 'c'])
    for (const lease of [c, a]) queue.giveBack(lease)
    queue.acknowledge(b)
    assert.deepEqual([...queue.unleased(), queue.bytes], ['a', 'c', 'd', 'e', 22])
    const rest = Array.from({ length: 5 }, () => queue.lease()?.item)
    assert.deepEqual(rest, ['a', 'c', 'd', 'e', undefined])
  })

  it('redelivers returned items first and in order', () => {
    const queue = new LeaseQueue<string>(limits)
    for (const item of ['a', 'b', 'c']) queue.push(item, 1)
    const [a, b] = [queue.lease()!, queue.lease()!]
    queue.giveBack(b)
    queue.giveBack(a)
    const again = Array.from({ length: 4 }, () => queue.lease())
    assert.deepEqual(
      again.map((lease) => lease?.item),
      ['a', 'b', 'c', undefined]
    )
    assert.deepEqual(
      again.slice(0, 3).map((lease) => lease!.attempts),
      [2, 2, 1]
    )
  })

  it('applies its watermarks to bytes too', () => {
    const queue = new LeaseQueue<string>(limits)
    queue.push('large', 300)
    assert.equal(queue.pressed, true)
    queue.acknowledge(queue.lease()!)
    assert.equal(queue.pressed, false)
  })

  it('loses nothing over many pushes and leases', () => {
    const queue = new LeaseQueue<number>(limits)
    const got: number[] = []
    for (let i = 0; i < 1_000; i++) {
      queue.push(i, 1)
      if (i % 3 === 0) continue
      const lease = queue.lease()!
      got.push(lease.item)
      queue.acknowledge(lease)
    }
    for (let lease = queue.lease(); lease !== undefined; lease = queue.lease()) got.push(lease.item)
    assert.deepEqual(got, [...Array(1_000).keys()])
  })
})
