import assert from 'node:assert/strict'

import { pack, unpack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import { Fragment } from '../../../protocols/paged-groups/constants.ts'
import { PageRepair, supplyPages } from '../../../src/consensus/paged/page-repair.ts'
import { PagedState } from '../../../src/consensus/paged/paged-state.ts'
import { FileDisk } from '../../../src/storage/file-disk.ts'
import { createMemoryStore } from '../../../src/storage/store/memory-store.ts'
import { openStore } from '../../../src/storage/store/store.ts'
import { temporaryFolder } from '../../kit/folder.ts'

const FORMAT = {
  prefix: 'page/',
  subject: 'notes',
  decode: (bytes) => Buffer.from(bytes).toString(),
  overhead: () => 0
}

/** Every command is a page. */
class Notes extends PagedState<string> {
  indexes: number[] = []
  bytes = 0
  pinnedBytes = 0
  isUpgraded = true
  execute(_, index) {
    this.indexes.push(index)
    return new Uint8Array()
  }
  needs = (page) => this.indexes.includes(page)
  neededPages = () => this.indexes
  readsSoon = () => false
  encodeSnapshot = (fragments) => pack([this.indexes, fragments])
  loadSnapshot(bytes) {
    const [indexes, fragments] = unpack(bytes)
    this.indexes = indexes
    return fragments
  }
  enter(index, text, fragment: number = Fragment.whole) {
    this.apply(Buffer.concat([Uint8Array.of(fragment), Buffer.from(text)]), { index } as never)
  }
  async snapshot() {
    const [bytes] = this.capture()
    await this.flush()
    return bytes!
  }
}

/** Members that call each other directly. Those in `present` are in the mesh. */
function group(voters = ['a', 'b', 'c']) {
  const members = new Map<string, Notes>()
  const view = { present: new Set(voters), wanted: voters }
  const open = (self: string, store = createMemoryStore()) => {
    const repair = new PageRepair({
      self,
      clock: undefined as never,
      channel: { call: (peer, { pages }) => supplyPages(members.get(peer)!.pages, pages) },
      locator: { members: () => [...view.present], voters: () => view.wanted },
      voters: () => voters,
      hasRoom: () => true,
      pages: () => notes.pages
    })
    const notes = new Notes(FORMAT, { store, fetch: (pages) => repair.fetch(pages), onMissing: () => {} })
    members.set(self, notes)
    notes.start()
    return Object.assign(notes, { store })
  }
  return { open, view }
}

async function snapshotOf(text: string) {
  const notes = group().open('a')
  notes.enter(1, text)
  return notes.snapshot()
}

describe('a page', () => {
  it('is lost only once every voter has said that it is missing', async () => {
    const { open, view } = group()
    const [a, b, c] = [open('a'), open('b'), open('c')]
    const snapshot = await snapshotOf('one')
    for (const member of [a, b]) member.restore(snapshot)
    // c has not applied the entry, which may be in its log.
    await assert.rejects(a.pages.read(1), { code: 'ERR_STORAGE', message: /every reachable voter/ })
    c.restore(snapshot)
    view.present.delete('c')
    await assert.rejects(a.pages.read(1), { message: /every reachable voter/ })
    view.present.add('c')
    await assert.rejects(a.pages.read(1), { code: 'ERR_STORAGE', message: /lost on every voter/ })
    assert.deepEqual([...a.pages.lost], [1])
  })

  it('does not wait for a replaced voter, unless the others are no majority', async () => {
    const { open, view } = group()
    const [a, b] = [open('a'), open('b')]
    for (const member of [a, b]) member.restore(await snapshotOf('one'))
    Object.assign(view, { present: new Set('a'), wanted: ['a'] })
    await assert.rejects(a.pages.read(1), { message: /every reachable voter/ })
    view.present.add('b')
    await assert.rejects(a.pages.read(1), { message: /lost on every voter/ })
  })

  it('returns with a former member after it was lost', async () => {
    const { open, view } = group(['a'])
    const a = open('a')
    a.restore(await snapshotOf('one'))
    await assert.rejects(a.pages.read(1), { message: /lost on every voter/ })
    open('b').enter(1, 'one')
    view.present.add('b')
    assert.equal(await a.pages.repair([1]), 1)
    assert.deepEqual([await a.pages.read(1), a.pages.lost.size], ['one', 0])
  })

  it('is not taken from a member with another history', async () => {
    const { open } = group()
    const [a, b, c] = [open('a'), open('b'), open('c')]
    a.restore(await snapshotOf('ours'))
    b.enter(1, 'theirs')
    await assert.rejects(a.pages.read(1), { code: 'ERR_STORAGE' })
    c.enter(1, 'ours')
    assert.equal(await a.pages.read(1), 'ours')
  })

  it('of another history counts as missing once a snapshot arrives, and equal ones stay', async () => {
    const { open } = group()
    const [a, b] = [open('a'), open('b')]
    for (const member of [a, b]) member.enter(1, 'shared')
    a.enter(2, 'ours')
    b.enter(2, 'theirs')
    await b.snapshot()
    b.restore(await a.snapshot())
    assert.deepEqual([...b.pages.missing], [2])
    assert.equal(await b.pages.read(2), 'ours')
  })

  it('of another history is not served after a crash that left it on the disk', async () => {
    const { open } = group()
    const before = open('b')
    before.enter(1, 'theirs')
    await before.snapshot()
    const after = open('b', before.store)
    after.restore(await snapshotOf('ours'))
    assert.deepEqual(await supplyPages(after.pages, [1]), [false])
  })
})

describe("a paged group's snapshot", () => {
  it('ends before an incomplete command', async () => {
    const { open } = group()
    const [a, b] = [open('a'), open('b')]
    a.enter(1, 'one')
    a.enter(2, 't', Fragment.first)
    a.enter(3, 'w', Fragment.middle)
    assert.equal(a.boundary, 1)
    b.restore(await a.snapshot())
    b.enter(2, 't', Fragment.first)
    b.enter(3, 'w', Fragment.middle)
    for (const member of [a, b]) member.enter(4, 'o', Fragment.last)
    assert.deepEqual([await b.pages.read(4), a.boundary], ['two', undefined])
  })

  it('of 0.2.0 continues its incomplete command', async () => {
    const a = group().open('a')
    a.restore(pack([[], [Buffer.from('tw')]]))
    assert.equal(a.boundary, 0)
    a.enter(9, 'o', Fragment.last)
    assert.equal(await a.pages.read(9), 'two')
  })
})

describe('a page that a snapshot has moved to the store', () => {
  it('is read without the pages that were written with it', async () => {
    await using folder = await temporaryFolder()
    const disk = new FileDisk(folder.path)
    const open = disk.open.bind(disk)
    let bytesRead = 0
    disk.open = async (name) => {
      const file = await open(name)
      const read = file.read.bind(file)
      file.read = (at, length) => {
        bytesRead += length
        return read(at, length)
      }
      return file
    }
    const store = await openStore(disk)
    try {
      const notes = group().open('a', store)
      const textOf = (page) => `${page}`.padEnd(1_000, '.')
      for (let page = 1; page <= 1_000; page++) notes.enter(page, textOf(page))
      await notes.snapshot()
      bytesRead = 0
      assert.equal(await notes.pages.read(500), textOf(500))
      assert.ok(bytesRead >= 1_000 && bytesRead < 8_000, `${bytesRead} bytes were read`)
    } finally {
      await store.close()
    }
  })
})
