import assert from 'node:assert/strict'
import { MAX_KNOWN_STORES } from '../../../../protocols/raft/constants.ts'
import { KnownStores, type KnownStoresEffect } from '../../../../src/consensus/core/raft/known-stores.ts'
import { Raft } from '../../../../src/consensus/core/raft/raft.ts'

const VOTERS = ['a', 'b']

const storeOf = (peer: string): string => Buffer.from(peer.padEnd(16)).toString('hex')
const entryOf = (peer: string) => ({ peer, store: storeOf(peer), first: storeOf(peer), serial: 0 })

function replica(id: string, former: readonly string[]) {
  const configuration = { voters: VOTERS, outgoing: [], learners: [] }
  const snapshot = { index: 0, term: 0, configuration, data: new Uint8Array() }
  const hardState = { term: 0, vote: undefined, commit: 0 }
  const { view } = new Raft({ id, hardState, snapshot, entries: [] }, {}, () => 0)
  const effects: KnownStoresEffect[] = []
  const saved = { entries: former.map(entryOf), origin: undefined }
  const stores = new KnownStores({ raft: view, store: storeOf(id), stores: saved, sink: effects, isAlive: () => true })
  return { id, stores, effects }
}

describe('known stores', () => {
  it('settle between members whose maps are full of different former members', () => {
    const [a, b] = VOTERS.map((id) =>
      replica(
        id,
        Array.from({ length: MAX_KNOWN_STORES - 1 }, (_, i) => `${id}-${i}`)
      )
    )
    let lastActive = 0
    for (let tick = 1; tick <= 100; tick++) {
      for (const [from, to] of [[a!, b!] as const, [b!, a!] as const]) {
        from.stores.tick()
        if (from.effects.length > 0) lastActive = tick
        for (const effect of from.effects.splice(0))
          if (effect.kind === 'send-stores') to.stores.receive(from.id, effect.list)
      }
    }
    assert.ok(lastActive < 10, `still busy at tick ${lastActive}`)
    assert.equal(a!.stores.state.entries.length, MAX_KNOWN_STORES)
    for (const peer of ['a', 'b-1']) assert.equal(b!.stores.check(peer, storeOf('other')), false, `${peer} is kept`)
  })

  it('ask a silent member less and less often', () => {
    const { stores, effects } = replica('a', [])
    for (let tick = 0; tick < 640; tick++) stores.tick()
    assert.equal(effects.length, 15)
  })
})
