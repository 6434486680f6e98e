import assert from 'node:assert/strict'
import { MAX_VALUE_BYTES } from '../../../protocols/overlay/constants.ts'
import { hashText } from '../../../src/base/core/hash.ts'
import { sizeOf } from '../../../src/membership/core/view/log.ts'
import { LimitParticipants } from '../../../src/rate-limits/core/limit-participants.ts'
import { lowerQuota } from '../../../src/rate-limits/core/quotas.ts'

function participants(capacity: number, self = 'a', wallTime = () => 0): LimitParticipants {
  const definition = { capacity, refillRate: 1, burst: 0 }
  const bounds = { keys: 1, waiting: 1, waitingPerKey: 1, forgetAfter: 1_000, wallTime }
  return new LimitParticipants({ self, life: 1, id: 'limit', definition, ...bounds })
}

describe('LimitParticipants', () => {
  it('counts a replacement separately once the node that it replaced returns', () => {
    const sharers = participants(1)
    sharers.up('b', { life: 1, since: 1 })
    sharers.down('b', false, 0)
    sharers.up('c', { life: 1, since: 1 })
    sharers.down('c', false, 0)
    assert.deepEqual([sharers.count, sharers.parts], [2, 2])
    sharers.up('b', { life: 1, since: 1 })
    assert.equal(sharers.count, 3)
  })

  it("withholds a failed node's share until a bucket has had time to refill", () => {
    const sharers = participants(3_600)
    sharers.up('b', { life: 1, since: 1 })
    sharers.down('b', false, 0)
    assert.deepEqual([sharers.advance(3_600_000), sharers.advance(3_660_000), sharers.parts], [false, true, 1])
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

  for (const [met, informed, reserved] of [
    ['a new node that has the buckets', true, ['seen']],
    ['only a new node without the buckets', false, ['seen', 'before', 'after', 'left']]
  ] as const) {
    it(`reserves the shares of ${reserved.join(', ')} if it meets ${met} after an absence`, () => {
      const sharers = participants(86_400)
      const peers = ['seen', 'before', 'after', 'left', 'returns']
      const isReserved = (peer: string): boolean =>
        sharers.reservation.some(({ node }) => node === hashText(peer) >>> 0)
      for (const peer of peers) sharers.up(peer, { life: 1, since: 1, durable: peer === 'left' })
      sharers.down('seen', false, 0)
      sharers.down('before', false, 3_600_000)
      sharers.away(3_601_000)
      for (const peer of ['after', 'left', 'returns']) sharers.down(peer, peer === 'left', 3_602_000)
      sharers.up('returns', { life: 1, since: 2, informed: true })
      assert.deepEqual(peers.filter(isReserved), ['seen'])
      sharers.up('new', { life: 2, since: 2, informed })
      sharers.back()
      assert.deepEqual(peers.filter(isReserved), reserved)
    })
  }
})

describe('the reservation for hundreds of failed nodes', () => {
  it('fits a membership entry, and leaves their shares unused after a deployment', () => {
    const wallTime = () => 1_800_000_000_000
    const [witness, successor] = [participants(3_600, 'a', wallTime), participants(3_600, 'b', wallTime)]
    const peers = Array.from({ length: 699 }, (_, i) => `peer-${i}`)
    for (const peer of peers) witness.up(peer, { life: 1, since: 1 })
    for (const peer of peers.slice(-300)) witness.down(peer, false, 0)
    const { reservation } = witness
    assert.ok(sizeOf({ key: 'rate/limit', value: { reserved: reservation }, version: 1 }) < MAX_VALUE_BYTES - 1_024)
    successor.restore(reservation)
    assert.ok(1 / successor.parts <= 400 / 700, `${successor.parts} parts`)
    witness.restore(successor.reservation)
    assert.deepEqual([witness.reservation, successor.reservation], [reservation, reservation])
  })
})

describe('an inherited reservation', () => {
  let now = 0

  /** Node `c` has joined after `a` lost `b`, and `a` has left since. */
  function successor() {
    now = 0
    const [witness, sharers] = [participants(3_600), participants(3_600, 'c', () => now)]
    witness.up('b', { life: 1, since: 1 })
    witness.down('b', false, 0)
    sharers.up('a', { life: 1, since: 1, reserved: witness.reservation })
    sharers.down('a', true, 0)
    assert.deepEqual([sharers.parts, sharers.reservation], [2, witness.reservation])
    return { sharers, reserved: witness.reservation }
  }

  it('ends when the original one does', () => {
    const { sharers } = successor()
    now = sharers.forgetAt
    assert.deepEqual([now, sharers.advance(now), sharers.parts, sharers.reservation], [3_660_000, true, 1, []])
  })

  for (const life of [1, 2]) {
    it(`ends for good when the node returns with life ${life} and then leaves`, () => {
      const { sharers, reserved } = successor()
      sharers.up('b', { life, since: 2 })
      assert.deepEqual(sharers.reservation, [])
      sharers.down('b', true, 0)
      sharers.up('woken', { life: 1, since: 3, reserved })
      assert.deepEqual([sharers.count, sharers.reservation], [2, []])
    })
  }

  it('is ignored if a wrong clock would make it permanent', () => {
    const { sharers, reserved } = successor()
    sharers.up('d', {
      life: 1,
      since: 3,
      reserved: [{ node: 1, mark: 1, share: 1, left: 0.5, until: 365 * 86_400_000 }]
    })
    assert.deepEqual(sharers.reservation, reserved)
  })
})

describe('quotas', () => {
  const a = { capacity: 10, refillRate: 1, burst: 0 }
  const b = { capacity: 2, refillRate: 5, burst: 20 }

  it('takes the lower capacity, bucket size and rate separately', () => {
    assert.deepEqual(lowerQuota(a, b), { capacity: 2, refillRate: 1, burst: 8 })
  })
})
