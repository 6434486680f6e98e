import assert from 'node:assert/strict'
import { writeCheckedFile } from '../../src/storage/folder/checked-file.ts'
import { openLog } from '../../src/storage/log/open-log.ts'
import { HEADER_BYTES } from '../../src/storage/log/record.ts'
import { openStore } from '../../src/storage/store/store.ts'
import { seededRng } from '../../src/testing/random.ts'
import { FolderFixture } from './folder-fixture.ts'

const RESTORED = ['storage-restored']

async function member(): Promise<FolderFixture> {
  const fixture = new FolderFixture()
  await fixture.open()
  await fixture.joinGroup()
  await fixture.put('old')
  return fixture
}

/** Uses the store as the releases without a manifest do, until compaction has deleted the files that it found. */
async function runRelease(fixture: FolderFixture, key: string): Promise<void> {
  const [oldest] = fixture.logFiles
  const store = await fixture.run(openStore(fixture.attach().folder('store'), { segmentBytes: 100 }))
  do await fixture.run(store.write([{ key, value: Buffer.alloc(100) }]))
  while (fixture.logFiles.includes(oldest!))
  await fixture.run(store.close())
}

describe('the manifest of a data folder', () => {
  it('keeps the store id through restarts and copies, and has a new one for an empty store', async () => {
    const fixture = await member()
    const { id } = fixture.folder.store
    assert.match(id, /^[\da-f]{32}$/)
    assert.equal((await fixture.open()).store.id, id)
    const copy = fixture.disk.snapshot()
    fixture.disk.erase()
    assert.notEqual((await fixture.open()).store.id, id)
    fixture.disk.erase()
    fixture.disk.copyBack(copy)
    assert.equal((await fixture.open()).store.id, id)
    assert.deepEqual(fixture.events, RESTORED)
    for (const path of fixture.logFiles) fixture.disk.delete(path)
    await fixture.repair()
    assert.notEqual((await fixture.open()).store.id, id)
  })

  it('is refused for another peer, or in a newer format', async () => {
    const fixture = await member()
    await assert.rejects(fixture.open('other'), { code: 'ERR_IDENTITY' })
    await fixture.run(writeCheckedFile(fixture.attach().folder('groups'), 'manifest', Buffer.from('{"format":2}')))
    await assert.rejects(fixture.open(), { code: 'ERR_STORAGE', message: /newer version/ })
  })

  it('stays true through crashes, I/O errors and a full disk during rotation and compaction [slow]', async () => {
    for (let seed = 0; seed < 12; seed++) {
      const fixture = new FolderFixture(`crashes ${seed}`)
      const { random } = seededRng(`times ${seed}`)
      const { conditions } = fixture.disk
      let [acknowledged, next] = [0, 0]
      for (let run = 0; run < 12; run++) {
        const { store, reserve } = await fixture.open()
        assert.deepEqual(
          fixture.events.filter((kind) => kind !== 'storage-damaged'),
          [],
          `seed ${seed}`
        )
        const stored = Number(Buffer.from((await fixture.run(store.get('count'))) ?? []))
        assert.ok(stored >= acknowledged, `seed ${seed}`)
        if (run === 0) await fixture.joinGroup()
        if (run % 3 === 1) Object.assign(conditions, { syncFailure: 0.1, writeFailure: 0.1 })
        if (run % 3 === 2) conditions.capacity = usedBytes(fixture)
        void (async () => {
          for (let i = 0; i < 100; i++) {
            const count = ++next
            const written = store.write([{ key: 'count', value: Buffer.from(String(count).padEnd(60)) }], 'drain')
            if (
              await written.then(
                () => true,
                () => false
              )
            )
              acknowledged = count
          }
        })()
        const before = acknowledged
        await fixture.time.advance(20 + 60 * random())
        if (run % 3 === 2) assert.ok(acknowledged > before && reserve.size > 0, `seed ${seed}`)
        Object.assign(conditions, { syncFailure: 0, writeFailure: 0, capacity: Number.POSITIVE_INFINITY })
      }
      assert.ok(!fixture.logFiles.includes('store/000000000001.log'))
    }
  })

  it('lets a log free space on a full disk whose reserve is used up', async () => {
    const fixture = new FolderFixture()
    const { disk, reserve } = await fixture.open()
    const log = await fixture.run(openLog(disk.folder('publications'), { segmentBytes: 30 }))
    for (const text of ['dropped', 'kept']) {
      log.append(Buffer.from(text))
      await fixture.run(log.sync())
    }
    await fixture.run(reserve.resize(0))
    const full = (fixture.disk.conditions.capacity = usedBytes(fixture))
    await fixture.run(log.dropOldest())
    assert.ok(usedBytes(fixture) < full)
    fixture.disk.conditions.capacity = Number.POSITIVE_INFINITY
    const reopened = await fixture.run(openLog((await fixture.open()).disk.folder('publications')))
    assert.deepEqual([reopened.first, reopened.last, fixture.events], [2, 2, []])
    assert.ok(![...fixture.disk.files().keys()].some((path) => path.endsWith('.dropped')))
  })

  it('is added to the folder of a release, and follows a rollback to that release', async () => {
    const fixture = new FolderFixture()
    await runRelease(fixture, 'first')
    const { id } = (await fixture.open()).store
    await fixture.put('upgraded')
    await runRelease(fixture, 'rolled back')
    assert.equal((await fixture.open()).store.id, id)
    assert.deepEqual([await fixture.keys(), fixture.events], [['first', 'rolled back', 'upgraded'], []])
    fixture.disk.delete(fixture.logFiles[0]!)
    await assert.rejects(fixture.open(), { code: 'ERR_CORRUPT', message: /is missing/ })
  })

  it('is not written while the node is idle', async () => {
    const fixture = await member()
    await fixture.time.advance(5_000)
    fixture.disk.onWrite = (path) => assert.fail(`${path} was written`)
    const createdAt = fixture.disk.createdAt('groups/manifest')
    await fixture.time.advance(60_000)
    assert.equal(fixture.disk.createdAt('groups/manifest'), createdAt)
  })
})

describe('a copy that is put back over a data folder', () => {
  const histories: Record<string, (fixture: FolderFixture) => Promise<void>> = {
    'one write and a crash': async (fixture) => {
      await fixture.put('new')
      await fixture.time.advance(1_100)
    },
    'one write and a clean stop': async (fixture) => {
      await fixture.put('new')
      await fixture.close()
    },
    'several files and restarts': async (fixture) => {
      await fixture.put('a', 'b', 'c')
      await fixture.open()
      await fixture.put('d', 'e', 'f')
    }
  }
  for (const [name, history] of Object.entries(histories)) {
    it(`is noticed once and gives the state of the copy, after ${name}`, async () => {
      for (const inPlace of [false, true]) {
        for (const deleteOthers of [false, true]) {
          const where = JSON.stringify({ inPlace, deleteOthers })
          const fixture = await member()
          await fixture.time.advance(100)
          const copy = fixture.disk.snapshot()
          await history(fixture)
          fixture.crash()
          fixture.disk.copyBack(copy, { inPlace, deleteOthers })
          await fixture.open()
          assert.deepEqual([fixture.events, await fixture.keys()], [RESTORED, ['old']], where)
          const id = await fixture.restoreId()
          assert.notEqual(id, '', where)
          await fixture.open()
          assert.deepEqual([fixture.events, await fixture.restoreId()], [[], id], where)
        }
      }
    })
  }

  it('is noticed by newer log files where creation times reveal nothing', async () => {
    const fixture = await member()
    const copy = fixture.disk.snapshot()
    await fixture.put('a', 'b', 'c')
    fixture.crash()
    fixture.disk.restore(new Map([...fixture.disk.snapshot(), ...copy]))
    await fixture.open()
    assert.deepEqual([fixture.events, await fixture.keys()], [RESTORED, ['old']])
    assert.ok(fixture.disk.files().has('store/000000000002.log.original.corrupt'))
  })
})

describe('the newest log file of a consensus member', () => {
  it('counts as a copy, once, if it is truncated at any byte after a crash [slow]', async () => {
    for (let lost = 1; ; lost++) {
      const fixture = await member()
      await fixture.time.advance(1_100)
      fixture.crash()
      const file = fixture.disk.known(fixture.logFiles.at(-1)!)
      if (file.size - lost < HEADER_BYTES) break
      file.truncate(file.size - lost)
      file.sync(file.operations)
      await fixture.open()
      assert.deepEqual([fixture.events, await fixture.keys()], [RESTORED, []], `${lost} bytes lost`)
      assert.notEqual(await fixture.restoreId(), '')
      await fixture.open()
      assert.deepEqual(fixture.events, [])
    }
  })
})

function usedBytes({ disk }: FolderFixture): number {
  return [...disk.files().values()].reduce((sum, size) => sum + size, 0)
}
