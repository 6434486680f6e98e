import assert from 'node:assert/strict'
import { openStore } from '../../src/storage/store/store.ts'
import type { Store } from '../../src/storage/types.ts'
import { SimulatedDisk } from '../../src/testing/disk.ts'
import { seededRng } from '../../src/testing/random.ts'
import { VirtualTime } from '../../src/testing/time.ts'

const put = (key: string) => [{ key, value: Buffer.from('value') }]

describe('a deferred store write', () => {
  let time: VirtualTime
  let disk: SimulatedDisk
  let store: Store
  let crash: () => void

  async function open(): Promise<void> {
    const clock = time.clock()
    store = await time.run(openStore(disk.attach(clock)), 60_000)
    crash = () => {
      clock.stop()
      disk.crash()
    }
  }

  beforeEach(async () => {
    time = new VirtualTime()
    disk = new SimulatedDisk(seededRng('later').random, { syncLatency: [1, 1] })
    await open()
  })

  const keys = async (): Promise<string[]> => {
    const found: string[] = []
    const read = async () => {
      for await (const [key] of store.entries('')) found.push(key)
    }
    await time.run(read(), 60_000)
    return found
  }

  async function revive(): Promise<void> {
    crash()
    await open()
  }

  it('is readable immediately and waits indefinitely for the next write', async () => {
    store.writeLater(put('a'))
    assert.ok(store.version('a') > 0)
    await time.advance(60_000)
    assert.deepEqual(await keys(), ['a'])
    await revive()
    assert.deepEqual(await keys(), [])
  })

  it('goes to disk with the next write', async () => {
    store.writeLater(put('a'))
    await time.run(store.write(put('b')), 60_000)
    await revive()
    assert.deepEqual(await keys(), ['a', 'b'])
  })

  it('goes to disk on sync(), which writes nothing if the store is clean', async () => {
    store.writeLater(put('a'))
    await time.run(store.sync(), 60_000)
    const before = [...disk.files().values()]
    await time.run(store.sync(), 60_000)
    assert.deepEqual([...disk.files().values()], before)
    await revive()
    assert.deepEqual(await keys(), ['a'])
  })

  it('goes to disk when the buffer is large or the store closes', async () => {
    for (let i = 100; i < 200; i++) store.writeLater([{ key: `${i}`, value: Buffer.alloc(5_000) }])
    await time.advance(10)
    store.writeLater(put('last'))
    await time.run(store.close(), 60_000)
    await open()
    assert.equal((await keys()).length, 101)
  })

  it('fails together with its group', async () => {
    store.writeLater(put('a'))
    Object.assign(disk.conditions, { syncFailure: 1 })
    await assert.rejects(time.run(store.write(put('b')), 60_000), { code: 'ERR_STORAGE' })
    Object.assign(disk.conditions, { syncFailure: 0 })
    assert.deepEqual(await keys(), [])
  })
})
