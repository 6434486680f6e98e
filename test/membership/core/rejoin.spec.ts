import assert from 'node:assert/strict'
import { PeerMemory } from '../../../src/membership/core/rejoin/peer-memory.ts'
import { PeerSearch } from '../../../src/membership/core/rejoin/peer-search.ts'
import { MAX_PEERS } from '../../../src/membership/core/rejoin/peer-selection.ts'
import type { Member } from '../../../src/membership/core/types.ts'
import { numbers } from '../../kit/numbers.ts'

const HOUR = 3_600_000
const origin = { restore: '', file: '', seeds: ['seed'] }

function member(peer: string, tag?: string, addresses = [`/dns/${peer}/tcp/1/p2p/${peer}`]): Member {
  const record = { peer, name: peer, region: undefined, zone: undefined, addresses, incarnation: 1 }
  return {
    record,
    state: 'alive',
    version: 1,
    entries: new Map([['rejoin', { key: 'rejoin', value: tag, version: 1 }]])
  }
}

describe('the memory of peers', () => {
  const self = member('self').record
  let memory: PeerMemory
  const has = (name: string): boolean => memory.peers.some(({ peer }) => peer === name)
  beforeEach(() => {
    memory = new PeerMemory(undefined, origin, 'store')
  })

  for (const [kind, tag, maxWrites] of [
    ['without', undefined, 21],
    ['with', 'tag', 129]
  ] as const) {
    it(`keeps an absent stable peer, and limits writes, through an hour of short-lived nodes ${kind} folders`, () => {
      for (const now of [0, HOUR]) memory.observe([member('stable', 'tag')], self, now)
      memory.takeWrite(0, false)
      const writes = numbers(720).filter((i) => {
        memory.observe([member(`short-${i}`, tag), member(`short-${i + 1}`, tag)], self, HOUR + i * 5_000)
        return memory.takeWrite(HOUR + i * 5_000, false)
      })
      assert.ok(has('stable') && has('short-720'))
      assert.equal(memory.peers.length, MAX_PEERS)
      assert.ok(writes.length <= maxWrites, `${writes.length} writes`)
    })
  }

  it('writes a large unchanged mesh once, and makes room for its successor', () => {
    const members = numbers(100).map((i) => member(`old-${i}`, 'tag'))
    const writes = numbers(20).filter((i) => {
      memory.observe(members, self, i * 60_000)
      return memory.takeWrite(i * 60_000, false)
    })
    assert.deepEqual(writes, [0])
    memory.observe([member('new')], self, HOUR)
    assert.ok(has('new'))
  })

  it('keeps a circuit only if its relay is no member', () => {
    const circuits = ['relay', 'outside'].map((relay) => `/dns/${relay}/tcp/1/p2p/${relay}/p2p-circuit/p2p/hidden`)
    memory.observe([member('hidden', 'tag', circuits), member('relay')], self, 0)
    assert.deepEqual(
      memory.peers.flatMap(({ addresses }) => addresses),
      [circuits[1], '/dns/relay/tcp/1/p2p/relay']
    )
  })

  it('leaves the stored record alone during a start with a wrong address', () => {
    memory.observe([member('a', 'tag')], self, 0)
    const mistyped = new PeerMemory(memory.takeWrite(0, true), { ...origin, seeds: ['sede'] }, 'store')
    mistyped.observe([], self, HOUR)
    assert.deepEqual([mistyped.peers, mistyped.takeWrite(HOUR, true)], [[], undefined])
  })

  it('dials every peer once while no dial ends', () => {
    memory.observe(
      numbers(MAX_PEERS).map((i) => member(`${i}`)),
      self,
      0
    )
    const search = new PeerSearch(memory.peers, () => 0)
    assert.equal(numbers(100).flatMap((i) => search.due(i * 250, true)).length, MAX_PEERS)
  })
})
