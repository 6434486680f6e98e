import assert from 'node:assert/strict'
import type { Write } from '../../../src/consensus/core/raft/ready.ts'
import type { Message, Snapshot } from '../../../src/consensus/core/raft/types.ts'
import { RaftPersistence } from '../../../src/consensus/replica/store/persistence.ts'
import type { RaftStore } from '../../../src/consensus/replica/store/raft-store.ts'

const message = (round: number): Message => ({ kind: 'heartbeat-reply', round, from: 'a', to: 'b', term: 1 })
const write = (number: number, sync = true, snapshot?: Snapshot): Write => ({
  number,
  sync,
  hardState: undefined,
  snapshot,
  entries: []
})

/** A disk whose writes the test completes. */
function fixture() {
  const under: PromiseWithResolvers<void>[] = []
  const deeds: string[] = []
  const store = {
    write() {
      const deferred = Promise.withResolvers<void>()
      under.push(deferred)
      return deferred.promise
    }
  } as Partial<RaftStore> as RaftStore
  const persistence = new RaftPersistence({
    store,
    send: (sent) => deeds.push(`send ${sent.kind === 'heartbeat-reply' && sent.round}`),
    installed: ({ index }) => deeds.push(`installed ${index}`),
    persisted: (number) => deeds.push(`persisted ${number}`),
    failed: (error) => {
      deeds.push(`failed ${(error as Error).message}`)
      persistence.stop()
    }
  })
  const settled = () => new Promise((resolve) => setImmediate(resolve))
  return { persistence, under, deeds, settled }
}

describe('Raft persistence', () => {
  it('sends immediately if no write is pending', () => {
    const { persistence, deeds } = fixture()
    persistence.add(undefined, [message(1)])
    assert.deepEqual(deeds, ['send 1'])
  })

  it('sends only after all earlier writes complete', async () => {
    const { persistence, under, deeds, settled } = fixture()
    persistence.add(write(1), [message(1)])
    persistence.add(write(2), [message(2)])
    persistence.add(undefined, [message(3)])
    persistence.add(write(3, false), [message(4)])
    await settled()
    assert.deepEqual(deeds, [])
    assert.equal(under.length, 2)
    under[1]!.resolve()
    await settled()
    assert.deepEqual(deeds, [])
    under[0]!.resolve()
    await settled()
    assert.deepEqual(deeds, ['send 1', 'persisted 1', 'send 2', 'persisted 2', 'send 3', 'send 4', 'persisted 3'])
  })

  it('restores a snapshot before acknowledging it', async () => {
    const { persistence, under, deeds, settled } = fixture()
    const configuration = { voters: ['a'], outgoing: [], learners: [] }
    persistence.add(write(1, true, { index: 7, term: 1, configuration, data: new Uint8Array() }), [message(1)])
    under[0]!.resolve()
    await settled()
    assert.deepEqual(deeds, ['installed 7', 'send 1', 'persisted 1'])
  })

  it('neither sends nor writes after a failed write', async () => {
    const { persistence, under, deeds, settled } = fixture()
    persistence.add(write(1), [message(1)])
    persistence.add(write(2), [message(2)])
    under[0]!.reject(new Error('EIO'))
    under[1]!.resolve()
    await settled()
    persistence.add(write(3), [message(3)])
    persistence.add(undefined, [message(4)])
    assert.deepEqual(deeds, ['failed EIO'])
    assert.equal(under.length, 2)
  })
})
