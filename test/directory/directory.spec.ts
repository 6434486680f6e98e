import assert from 'node:assert/strict'
import { BACKLOG_KEY } from '../../protocols/directory/constants.ts'
import { newestHostRecord } from '../../protocols/directory/host-record.ts'
import { createDirectory } from '../../src/directory/directory.ts'
import type { Directory } from '../../src/directory/types.ts'
import { loadIdentity } from '../../src/network/crypto/identity.ts'
import { blobOf, FakeView, hostOf, ManualClock, NO_LINKS, TableInMemory, unreachable } from './table.ts'

const MINUTE = 60_000

describe('the directory', () => {
  let clock: ManualClock
  let table: TableInMemory
  let directory: Directory
  let peers: string[]
  let view: FakeView
  let stopped: Set<string>
  let moved: Set<string>

  before(async () => {
    peers = (await Promise.all(Array.from({ length: 3 }, () => loadIdentity()))).map(({ peer }) => peer)
  })

  beforeEach(async () => {
    clock = new ManualClock()
    table = new TableInMemory()
    stopped = new Set()
    moved = new Set()
    view = new FakeView('self')
    directory = createDirectory({
      host: hostOf('self', stopped, moved),
      routing: table,
      links: NO_LINKS,
      clock,
      membership: view,
      neighbours: () => [],
      reunite: () => {}
    })
    for (const peer of peers) table.values.set(`/phoenix-host/${peer}`, await blobOf(peer, clock.now() + 10 * MINUTE))
  })
  afterEach(() => directory.stop())

  const find = async (name: string) => {
    const found: string[] = []
    for await (const peer of directory.find(name)) found.push(peer)
    return found
  }

  describe('announcing', () => {
    it('stores the host record first, then at most 20 names per second', async () => {
      for (let i = 0; i < 100; i++) directory.provide(`agent-${i}`)
      assert.equal(table.calls.length, 0, 'nothing before the start')
      directory.start()
      await clock.advance(950)
      assert.equal(table.calls[0], 'put /phoenix-host/self')
      assert.equal(table.count('provide'), 20)
      await clock.advance(4_000)
      assert.equal(table.count('provide'), 100)
      assert.equal(table.count('put'), 1)
    })

    it('announces again after half of the lifetime, until withdrawn', async () => {
      directory.start()
      directory.provide('worker')
      await directory.provided('worker')
      await clock.advance(31 * MINUTE)
      assert.equal(table.count('provide'), 2)
      directory.withdraw('worker')
      await clock.advance(120 * MINUTE)
      assert.equal(table.count('provide'), 2)
      assert.equal(table.count('withdraw /phoenix-agent/worker'), 1)
    })

    it('retries when there are no peers or none accepts the record', async () => {
      directory.start()
      table.refusesPuts = true
      directory.provide('worker')
      await clock.advance(100)
      assert.deepEqual([table.count('put'), table.count('provide')], [1, 0])
      table.refusesPuts = false
      table.failure = unreachable
      await clock.advance(5_000)
      assert.deepEqual([table.count('put'), table.count('provide')], [2, 1])
      table.failure = undefined
      const announced = directory.provided('worker')
      await clock.advance(5_000)
      await announced
    })

    const announced = async (): Promise<void> => {
      directory.start()
      directory.provide('worker')
      await clock.advance(MINUTE)
    }
    /** The numbers of host records and provider records stored after one more check. */
    const counts = async (): Promise<number[]> => {
      await clock.advance(2_100)
      return [table.count('put'), table.count('provide')]
    }

    const changes: Record<string, () => unknown> = {
      'its addresses change': () => (view.self = { ...view.self, addresses: ['/memory/new'] }),
      'it rejoins the mesh': () => view.joins++,
      'it has slept': () => (clock.slept += 120 * MINUTE)
    }
    for (const [when, change] of Object.entries(changes)) {
      it(`announces again when ${when}`, async () => {
        await announced()
        assert.deepEqual(await counts(), [1, 1])
        change()
        assert.deepEqual(await counts(), [2, 2])
        assert.deepEqual(await counts(), [2, 2])
      })
    }

    it('announces again when over a quarter of the view has changed, but not for exchanged members', async () => {
      await announced()
      const exchange = (peer: string, startedAt: number): void => {
        view.emit({ kind: 'member-down', member: view.memberOf(`before-${peer}`), reason: 'evicted' })
        view.emit({ kind: 'member-up', member: view.memberOf(peer, startedAt) })
      }
      for (let i = 0; i < 8; i++) exchange(`old-${i}`, 1)
      view.emit({ kind: 'member-down', member: view.memberOf('a'), reason: 'left' })
      view.emit({ kind: 'member-up', member: view.memberOf('b') })
      assert.deepEqual(await counts(), [1, 1])
      exchange('new', clock.now())
      assert.deepEqual(await counts(), [2, 2])
    })

    it('sends nothing during a pause, and announces every name after it', async () => {
      await announced()
      directory.provide('late')
      directory.provide('later')
      const waiting = directory.provided('later')
      directory.pause()
      await waiting
      await clock.advance(120 * MINUTE)
      assert.deepEqual(await counts(), [1, 2])
      directory.start()
      assert.deepEqual(await counts(), [2, 5])
    })

    it('has a membership entry while a name is not in the DHT', async () => {
      const hasBacklog = (): boolean => view.entries.has(BACKLOG_KEY)
      directory.provide('gone')
      assert.ok(hasBacklog(), 'before the start')
      directory.withdraw('gone')
      assert.ok(!hasBacklog())
      await announced()
      table.failure = unreachable
      await clock.advance(31 * MINUTE)
      assert.ok(!hasBacklog(), 'during a renewal')
      clock.slept += 120 * MINUTE
      await clock.advance(MINUTE)
      assert.ok(hasBacklog(), 'after the records have expired')
      table.failure = undefined
      await clock.advance(MINUTE)
      assert.ok(!hasBacklog())
      directory.pause()
      assert.ok(hasBacklog(), 'during a pause')
    })

    it('ranks its next host record higher although the clock was set back', async () => {
      await announced()
      clock.slept -= 2_000 * MINUTE
      await clock.advance(MINUTE)
      assert.equal(newestHostRecord(table.puts), 1)
    })

    it('rejects when the name is not provided or is invalid', async () => {
      await assert.rejects(directory.provided('nobody'), { code: 'ERR_NO_RESPONDERS' })
      assert.throws(() => directory.provide(''), { code: 'ERR_LIMIT' })
    })

    it('rejects the waiters of an abandoned announcement', async () => {
      directory.provide('worker')
      const withdrawn = directory.provided('worker')
      directory.withdraw('worker')
      await assert.rejects(withdrawn, { code: 'ERR_NO_RESPONDERS' })
      directory.provide('worker')
      const stopped = directory.provided('worker')
      directory.stop()
      await assert.rejects(stopped, { code: 'ERR_STOPPED' })
      await assert.rejects(directory.provided('worker'), { code: 'ERR_STOPPED' })
    })
  })

  describe('finding', () => {
    beforeEach(() => table.providers.set('/phoenix-agent/worker', [...peers, 'self']))

    it('returns other hosts, with the help of their records if necessary', async () => {
      moved.add(peers[0]!)
      assert.deepEqual((await find('worker')).sort(), [...peers].sort())
    })

    it('finds the running hosts among any number of stopped ones', async () => {
      for (let i = 0; i < 100; i++) stopped.add(`old-${i}`)
      table.providers.set('/phoenix-agent/worker', [...stopped, ...peers])
      assert.deepEqual((await find('worker')).sort(), [...peers].sort())
    })

    it('takes no addresses from a record that is missing, of another host, forged or garbage', async () => {
      for (const peer of peers) moved.add(peer)
      const [missing, other, forged] = peers as [string, string, string]
      table.values.delete(`/phoenix-host/${missing}`)
      table.values.set(`/phoenix-host/${other}`, await blobOf(missing, clock.now()))
      table.values.set(`/phoenix-host/${forged}`, await blobOf(forged, clock.now() + MINUTE, missing))
      assert.deepEqual(await find('worker'), [])
      await clock.advance(3_000)
      table.values.set(`/phoenix-host/${other}`, Uint8Array.of(7))
      assert.deepEqual(await find('worker'), [])
    })

    it('caches found hosts for 30 s, and no empty result', async () => {
      for (let i = 0; i < 5; i++) await find('worker')
      assert.equal(table.count('find'), 1)
      await clock.advance(30_000)
      await find('worker')
      assert.equal(table.count('find'), 2)
      assert.deepEqual(await find('nobody'), [])
      table.providers.set('/phoenix-agent/nobody', peers.slice(0, 1))
      assert.deepEqual(await find('nobody'), peers.slice(0, 1))
    })

    it('repeats the lookup after forget()', async () => {
      await find('worker')
      directory.forget('worker')
      assert.deepEqual((await find('worker')).sort(), [...peers].sort())
      assert.equal(table.count('find'), 2)
    })

    it('does not cache a failed search as empty', async () => {
      table.failure = unreachable
      await assert.rejects(find('nobody'), { code: 'ERR_PEER_UNREACHABLE' })
      table.failure = undefined
      table.providers.set('/phoenix-agent/nobody', peers)
      assert.equal((await find('nobody')).length, 3)
    })

    it('yields partial results when a search fails, and then throws', async () => {
      table.failure = unreachable
      const found: string[] = []
      const search = async (): Promise<void> => {
        for await (const peer of directory.find('worker')) found.push(peer)
      }
      await assert.rejects(search(), unreachable)
      assert.deepEqual(found.sort(), [...peers].sort())
    })

    it('does not take a host for stopped when the query for its record fails', async () => {
      moved.add(peers[0]!)
      table.get = () => Promise.reject(unreachable)
      const found: string[] = []
      const search = async (): Promise<void> => {
        for await (const peer of directory.find('worker')) found.push(peer)
      }
      await assert.rejects(search(), unreachable)
      assert.deepEqual(found.sort(), peers.slice(1).sort())
    })

    it('yields the first host early and stops when the caller does', async () => {
      let ended = false
      table.findProviders = async function* () {
        try {
          yield peers[0]!
          await new Promise((resolve) => setImmediate(resolve))
          yield peers[1]!
        } finally {
          ended = true
        }
      }
      for await (const peer of directory.find('worker')) {
        assert.equal(peer, peers[0])
        break
      }
      await clock.advance(0)
      assert.equal(ended, true)
    })
  })
})
