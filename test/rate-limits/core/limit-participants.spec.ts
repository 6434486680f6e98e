import assert from 'node:assert/strict'
import { LimitParticipants } from '../../../src/rate-limits/core/limit-participants.ts'
import { legacyQuota, lowerQuota } from '../../../src/rate-limits/core/quotas.ts'

function participants(capacity: number, id = 'limit'): LimitParticipants {
  const definition = { capacity, refillRate: 1, burst: 0 }
  const bounds = { keys: 1, waiting: 1, forgetAfter: 1_000 }
  return new LimitParticipants({ self: 'a', life: 1, id, definition, shared: true, ...bounds })
}

/** Three nodes whose owner is the legacy node `b`. */
function withLegacyOwner(capacity: number): LimitParticipants {
  for (let i = 0; ; i++) {
    const sharers = participants(capacity, `limit-${i}`)
    sharers.up('b', { life: 1, legacy: true })
    sharers.up('c', { life: 1 })
    if (sharers.owner === 'b') return sharers
  }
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

  it("estimates a legacy owner's reach", () => {
    const sharers = withLegacyOwner(9)
    assert.equal(sharers.reach, 9)
    sharers.down('c', false, 0)
    assert.deepEqual([sharers.owner, sharers.reach], ['b', 6])
  })

  it('takes its share back from a legacy owner that cannot hold a token', () => {
    const sharers = withLegacyOwner(1)
    sharers.down('c', false, 0)
    assert.equal(sharers.owner, 'a')
    sharers.forget(1_000)
    assert.equal(sharers.owner, 'b')
  })
})

describe('quotas', () => {
  const a = { capacity: 10, refillRate: 1, burst: 0 }
  const b = { capacity: 2, refillRate: 5, burst: 20 }

  it('takes the lower capacity, bucket size and rate separately', () => {
    assert.deepEqual(lowerQuota(a, b), { capacity: 2, refillRate: 1, burst: 8 })
  })

  it('follows the same legacy node in any order, and no current node', () => {
    const entries = [{ ...b, life: 1 }, undefined, { ...a, life: 1 }]
    for (const order of [entries, entries.toReversed()]) assert.equal(legacyQuota(order), entries[2])
    assert.equal(legacyQuota([{ ...a, life: 1, declared: a }]), undefined)
  })
})
