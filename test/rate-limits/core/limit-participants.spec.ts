import assert from 'node:assert/strict'
import { LimitParticipants } from '../../../src/rate-limits/core/limit-participants.ts'
import { lowerQuota } from '../../../src/rate-limits/core/quotas.ts'

function participants(capacity: number): LimitParticipants {
  const definition = { capacity, refillRate: 1, burst: 0 }
  const bounds = { keys: 1, waiting: 1, forgetAfter: 1_000 }
  return new LimitParticipants({ self: 'a', life: 1, id: 'limit', definition, shared: true, ...bounds })
}

describe('LimitParticipants', () => {
  it('counts a replacement separately once the node that it replaced returns', () => {
    const sharers = participants(1)
    sharers.up('b', { life: 1 })
    sharers.down('b', false, 0)
    sharers.up('c', { life: 1 })
    sharers.down('c', false, 0)
    assert.deepEqual([sharers.count, sharers.reserved], [2, 0.5])
    sharers.up('b', { life: 1 })
    assert.equal(sharers.count, 3)
  })
})

describe('quotas', () => {
  const a = { capacity: 10, refillRate: 1, burst: 0 }
  const b = { capacity: 2, refillRate: 5, burst: 20 }

  it('takes the lower capacity, bucket size and rate separately', () => {
    assert.deepEqual(lowerQuota(a, b), { capacity: 2, refillRate: 1, burst: 8 })
  })
})
