import assert from 'node:assert/strict'
import { digestOf } from '../../../src/delivery/sender/ids/digest.ts'
import { SentIds } from '../../../src/delivery/sender/ids/sent-ids.ts'
import { IdempotentActions } from '../../../src/delivery/sender/sends/idempotent-actions.ts'
import { createMemoryStore } from '../../../src/storage/store/memory-store.ts'
import { systemClock } from '../../../src/system/clock.ts'
import { withMesh } from '../../agent/fixtures.ts'
import { numbers } from '../../kit/numbers.ts'

const FULL = { code: 'ERR_LIMIT', message: /limits\.sentIds.*limits\.idRetention/ }

/** Sent IDs on a persistent store, with a manual clock. */
function fixture(limits = {}) {
  const store = createMemoryStore()
  const time = { now: 1_000, monotonic: 0 }
  const components = {
    store: () => store,
    clock: { ...systemClock, now: () => time.now, monotonic: () => time.monotonic }
  }
  const life = async (): Promise<SentIds> => {
    const ids = new SentIds({
      ...components,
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
  return { life, add, keys, time, components }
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
    const { life, add, keys, time } = fixture()
    const ids = await life()
    for (let n = 1; n <= 1_100; n++) await add(ids, n)
    time.now += 9_999
    assert.equal((await ids.find(nameOf(1)))?.attempts, 1)
    time.now += 1
    assert.equal(await ids.find(nameOf(1)), undefined)
    assert.equal(await ids.find(nameOf(1_100)), undefined)
    await add(ids, 1_101)
    assert.equal((await keys()).length, 77, 'the full page is gone')
  })

  it('are all kept at the limit, which refuses only new ids of the heavy owner, also after a restart', async () => {
    const { life, add, time } = fixture({ sentIds: 1_024 })
    const first = await life()
    for (let n = 1; n <= 2_050; n++) {
      const owner = n > 2_040 ? 'light' : 'heavy'
      first.checkRoom(nameOf(n), owner)
      await add(first, n, { owner })
    }
    for (const ids of [first, await life()]) {
      assert.throws(() => ids.checkRoom(nameOf(0), 'heavy'), FULL)
      ids.checkRoom(nameOf(0), 'light')
      for (const n of [1, 2_040, 2_050]) {
        ids.checkRoom(nameOf(n), 'heavy')
        assert.equal((await ids.find(nameOf(n)))?.attempts, n)
      }
    }
    time.now += 9_999
    assert.throws(() => first.checkRoom(nameOf(0), 'heavy'), FULL)
    time.now += 1
    first.checkRoom(nameOf(0), 'heavy')
  })

  it('do not fill the table for good if a wrong clock has dated them ahead', async () => {
    const { life, add, time } = fixture({ sentIds: 1_024 })
    const ids = await life()
    for (let n = 1; n <= 2_048; n++) await add(ids, n, { owner: 'a', at: 1e12 })
    assert.throws(() => ids.checkRoom(nameOf(0), 'a'), FULL)
    time.monotonic += 10_000
    ids.checkRoom(nameOf(0), 'a')
  })

  it('refuse a new action at the limit before it runs, and do not count a failed one', async () => {
    const { life, components } = fixture({ sentIds: 1_024 })
    const actions = new IdempotentActions(await life(), components)
    let runs = 0
    const once = (n: number, action = async () => ++runs) => actions.once(['publish', 'caller'], `${n}`, n, action)
    await assert.rejects(once(0, async () => assert.fail()))
    await Promise.allSettled(numbers(2_100).map((n) => once(n)))
    await assert.rejects(once(2_048), FULL)
    assert.deepEqual([await once(0), runs], [undefined, 2_048])
  })

  it('count from the acceptance of a delayed message until they expire or it is cancelled', () =>
    withMesh({ nodes: [{ limits: { sentIds: 1_024, idRetention: 60_000 } }] }, async (mesh) => {
      let runs = 0
      const agent = await mesh.nodes[0]!.agent('worker', { receive: () => void runs++ })
      const send = (id: string, options = {}) => agent.send('worker', 0, { id, ...options })
      const later = { delay: 10_000 }
      await Promise.all(numbers(2_048).map((n) => send(`${n}`, later)))
      for (const options of [{}, later]) await assert.rejects(send('new', options), FULL)
      await agent.send('worker', 0)
      await agent.cancel('1')
      await send('new')
      await mesh.advance(20_000)
      assert.equal(runs, 2_049)
      await assert.rejects(send('newer'), FULL)
      assert.equal((await send('0')).status, 'duplicate')
      assert.equal((await (await send('0', later)).settled).status, 'duplicate')
      await mesh.advance(60_000)
      await Promise.all(numbers(2_048).map((n) => send(`next ${n}`)))
    }))
})
