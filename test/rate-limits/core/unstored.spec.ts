import assert from 'node:assert/strict'
import { LeaseBucket } from '../../../src/rate-limits/core/lease-bucket.ts'
import type { LeaseEffect, LeaseInput } from '../../../src/rate-limits/core/lease-types.ts'

const PEERS = ['owner', 'disk', 'late']

describe('the unstored keys of an owner', () => {
  it('include the buckets that a joining node brings, until the node with the disk has them', () => {
    const definition = { capacity: 30, refillRate: 30 / 86_400, burst: 0 }
    const options = {
      id: 'limit',
      definition,
      keys: 10,
      waiting: 10,
      waitingPerKey: 10,
      forgetAfter: 600_000,
      wallTime: () => 0
    }
    const nodes = new Map(PEERS.map((self, life) => [self, new LeaseBucket({ ...options, self, life: life + 1 }, 0)]))
    const inFlight: [to: string, input: LeaseInput][] = []
    const handle = (peer: string, input: LeaseInput): void => {
      const effects: LeaseEffect[] = []
      nodes.get(peer)!.handle(input, 0, effects)
      for (const effect of effects)
        if (effect.kind === 'send') inFlight.push([effect.to, { kind: 'message', from: peer, message: effect.message }])
    }
    const meet = (self: string, peer: string): void => {
      const life = PEERS.indexOf(peer) + 1
      handle(self, { kind: 'sharer', peer, life, since: life, durable: peer === 'disk' })
    }
    const { table } = nodes.get('owner')!
    meet('owner', 'disk')
    meet('disk', 'owner')
    for (const peer of PEERS) handle(peer, { kind: 'settle' })
    while (inFlight.length > 0) handle(...inFlight.shift()!)
    handle('late', { kind: 'restore', buckets: [['ann', 5]], rest: 0, age: 0, reserved: [] })
    meet('owner', 'late')
    meet('late', 'owner')
    while (inFlight.length > 0) {
      handle(...inFlight.shift()!)
      if (table.used('ann') > nodes.get('disk')!.table.used('ann')) assert.deepEqual(table.unstored, new Set(['ann']))
    }
    assert.deepEqual([table.used('ann'), table.unstored], [5, new Set()])
  })
})
