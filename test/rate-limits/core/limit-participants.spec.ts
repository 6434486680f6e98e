import assert from 'node:assert/strict'
import { LimitParticipants } from '../../../src/rate-limits/core/limit-participants.ts'
import { lowerQuota } from '../../../src/rate-limits/core/quotas.ts'

function participants(capacity: number): LimitParticipants {
  const definition = { capacity, refillRate: 1, burst: 0 }
  const bounds = { keys: 1, waiting: 1, waitingPerKey: 1, forgetAfter: 1_000 }
  return new LimitParticipants({ self: 'a', life: 1, id: 'limit', definition, ...bounds })
}

describe('LimitParticipants', () => {
  it('counts a replacement separately once the node that it replaced returns', () => {
    const sharers = participants(1)
    sharers.up('b', { life: 1, since: 1 })
    sharers.down('b', false, 0)
    sharers.up('c', { life: 1, since: 1 })
    sharers.down('c', false, 0)
    assert.deepEqual([sharers.count, sharers.reserved], [2, 0.5])
    sharers.up('b', { life: 1, since: 1 })
    assert.equal(sharers.count, 3)
  })

  it("withholds a failed node's share until a bucket has had time to refill", () => {
    const sharers = participants(3_600)
    sharers.up('b', { life: 1, since: 1 })
    sharers.down('b', false, 0)
    assert.deepEqual([sharers.forget(3_600_000), sharers.forget(3_660_000), sharers.parts], [false, true, 1])
  })

  it('frees the share of a node whose graceful leave only another node has seen', () => {
    const [witness, early, late] = [participants(1), participants(1), participants(1)]
    for (const sharers of [witness, early, late]) sharers.up('b', { life: 1, since: 1 })
    witness.down('b', true, 0)
    early.down('b', false, 0)
    for (const sharers of [early, late]) sharers.learn(witness.departed)
    late.down('b', false, 0)
    assert.deepEqual([early.parts, late.parts], [1, 1])
  })
})

describe('quotas', () => {
  const a = { capacity: 10, refillRate: 1, burst: 0 }
  const b = { capacity: 2, refillRate: 5, burst: 20 }

  it('takes the lower capacity, bucket size and rate separately', () => {
    assert.deepEqual(lowerQuota(a, b), { capacity: 2, refillRate: 1, burst: 8 })
  })
})
