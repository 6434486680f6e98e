import assert from 'node:assert/strict'
import { digestOf } from '../../../src/delivery/sender/ids/digest.ts'
import { SentIds } from '../../../src/delivery/sender/ids/sent-ids.ts'
import type { NodeEventBody } from '../../../src/node/events.ts'
import { createMemoryStore } from '../../../src/storage/store/memory-store.ts'
import { systemClock } from '../../../src/system/clock.ts'

/** Sent IDs on a persistent store, with a manual clock. */
function fixture(limits = {}) {
  const store = createMemoryStore()
  const events: NodeEventBody[] = []
  const time = { now: 1_000 }
  const life = async (): Promise<SentIds> => {
    const ids = new SentIds({
      store: () => store,
      clock: { ...systemClock, now: () => time.now },
      emit: (event) => events.push(event),
      limits: { idRetention: 10_000, sentIds: 1_000_000, ...limits }
    })
    await ids.load((record, error) => assert.fail(`${record}: ${error}`))
    return ids
  }
  const add = (ids: SentIds, n: number, fields = {}) => store.write(ids.add({ ...record(n), at: time.now, ...fields }))
  const keys = async () => {
    const found: string[] = []
    for await (const [key] of store.entries('')) found.push(key)
    return found
  }
  return { life, add, keys, time, events }
}

const nameOf = (n: number): string => digestOf(`name ${n}`).toString('latin1')
const record = (n: number) => ({
  name: nameOf(n),
  content: { encoded: nameOf(-n), canonical: nameOf(n % 2 === 0 ? -n : n + 0.5) },
  attempts: n,
  peer: 'p',
  owner: n % 3 === 0 ? 'a' : 'b'
})

describe('caller-supplied ids', () => {
  it('are found on the current page and on full pages, before and after a restart [slow]', async () => {
    const { life, add, keys, time } = fixture()
    let ids = await life()
    for (let n = 1; n <= 2_500; n++) await add(ids, n)
    assert.equal((await keys()).length, 2 + 2_500 - 2_048)
    for (let lives = 0; lives < 2; lives++) {
      for (const n of [1, 1_024, 1_025, 2_048, 2_049, 2_500]) {
        assert.deepEqual(await ids.find(nameOf(n)), { ...record(n), at: time.now })
      }
      assert.equal(await ids.find(nameOf(0)), undefined)
      ids = await life()
      assert.equal(ids.size, 2_500)
    }
    for (let n = 2_501; n <= 3_072; n++) await add(ids, n)
    assert.equal((await keys()).length, 3)
    assert.equal((await ids.find(nameOf(2_500)))?.attempts, 2_500)
  })

  it('expire from memory and disk after the retention period', async () => {
    const { life, add, keys, time, events } = fixture()
    const ids = await life()
    for (let n = 1; n <= 1_100; n++) await add(ids, n)
    time.now += 9_999
    assert.equal((await ids.find(nameOf(1)))?.attempts, 1)
    time.now += 1
    assert.equal(await ids.find(nameOf(1)), undefined)
    assert.equal(await ids.find(nameOf(1_100)), undefined)
    await add(ids, 1_101)
    assert.equal((await keys()).length, 77, 'the full page is gone')
    assert.deepEqual(events, [])
  })

  it('are bounded, and early evictions are reported [slow]', async () => {
    const { life, add, events } = fixture({ sentIds: 2_048 })
    const ids = await life()
    for (let n = 1; n <= 5_000; n++) {
      await add(ids, n, { owner: 'a' })
      assert(ids.size <= 2_048)
    }
    assert.equal(await ids.find(nameOf(1)), undefined)
    assert.equal((await ids.find(nameOf(5_000)))?.attempts, 5_000)
    assert.deepEqual(events, Array(3).fill({ kind: 'ids-forgotten', count: 1_024 }))
  })

  it('of a light owner outlast those of a heavy one, also across restarts [slow]', async () => {
    const { life, add, time } = fixture({ sentIds: 2_048 })
    let ids = await life()
    for (let n = 1; n <= 10_000; n++) {
      await add(ids, n, { owner: n % 500 === 1 ? 'light' : 'heavy' })
      if (n % 3_000 === 0) ids = await life()
      assert(ids.size <= 2_048)
    }
    for (let n = 1; n <= 10_000; n += 500) assert.equal((await ids.find(nameOf(n)))?.attempts, n)
    assert.equal(await ids.find(nameOf(2)), undefined)
    time.now += 10_000
    assert.equal(await ids.find(nameOf(1)), undefined)
    assert((await life()).size < 1_024)
  })
})
