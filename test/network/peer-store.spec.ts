import assert from 'node:assert/strict'
import type { PeerStore } from '@libp2p/interface'
import { multiaddr } from '@multiformats/multiaddr'
import { loadIdentity } from '../../src/network/crypto/identity.ts'
import { memoryPeerStore } from '../../src/network/patches/memory-peer-store.ts'
import { systemClock } from '../../src/system/clock.ts'

const ADDRESS = '/ip4/127.0.0.1/tcp/1'

async function setUp() {
  const [own, { peerId: peer }] = [await loadIdentity(), await loadIdentity()]
  const state = { now: 0, events: 0 }
  const store = {} as PeerStore
  const events = { safeDispatchEvent: () => state.events++ } as never
  const clock = { ...systemClock, now: () => state.now, monotonic: () => state.now }
  memoryPeerStore(clock)({ peerId: own.peerId, peerStore: store, events })
  return { store, peer, state }
}

describe('the in-memory peer store', () => {
  it('merges, patches and reports only changes', async () => {
    const { store, peer, state } = await setUp()
    await assert.rejects(store.get(peer), { name: 'NotFoundError' })
    await store.merge(peer, { multiaddrs: [multiaddr(`${ADDRESS}/p2p/${peer}`)], protocols: ['/b'] })
    await store.merge(peer, { multiaddrs: [multiaddr(ADDRESS)], protocols: ['/b'] })
    assert.equal(state.events, 1)
    assert.deepEqual((await store.merge(peer, { protocols: ['/a'] })).protocols, ['/a', '/b'])
    const { protocols, addresses } = await store.patch(peer, { protocols: ['/c'] })
    assert.deepEqual([protocols, addresses.map(({ multiaddr }) => String(multiaddr))], [['/c'], [ADDRESS]])
    assert.equal(state.events, 3)
  })

  it('expires tags, and addresses that are not written again', async () => {
    const { store, peer, state } = await setUp()
    const multiaddrs = [multiaddr(ADDRESS)]
    await store.merge(peer, { multiaddrs, tags: { brief: { ttl: 1_000 }, lasting: {} } })
    state.now = 3_000_000
    await store.merge(peer, { multiaddrs })
    state.now = 6_000_000
    const { tags, addresses } = await store.get(peer)
    assert.deepEqual([[...tags.keys()], addresses.length], [['lasting'], 1])
    state.now = 7_000_000
    assert.deepEqual((await store.get(peer)).addresses, [])
  })
})
