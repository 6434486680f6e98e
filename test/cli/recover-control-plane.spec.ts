import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { Replica } from '../../src/consensus/replica/replica.ts'
import { markRestored } from '../../src/consensus/replica/store/restore-marker.ts'
import { createNode } from '../../src/index.ts'
import { FileDisk } from '../../src/storage/file-disk.ts'
import { FolderFiles } from '../../src/storage/folder/folder-files.ts'
import { openFolder } from '../../src/storage/folder/open-folder.ts'
import type { Store } from '../../src/storage/types.ts'
import { systemRng } from '../../src/system/random.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { within } from './phoenix.ts'

const REPLICATED = { durable: 'replicated', timeout: 60_000 } as const

async function withStore<T>(dataDir: string, peer: string, use: (store: Store) => Promise<T>): Promise<T> {
  const folder = FolderFiles.in(new FileDisk(dataDir))
  const { store, close } = await openFolder({ folder, peer, rng: systemRng, markRestored })
  return use(store).finally(close)
}

describe('phoenix consensus recover control-plane [slow]', () => {
  afterEach(() => mock.restoreAll())

  it('shows the logs and missing payloads of all groups, warns of the loss, and changes nothing', async () => {
    await using folder = await temporaryFolder()
    const dataDir = folder.path
    const starts = mock.method(Replica.prototype, 'start')
    await using node = await createNode({ dataDir, controlPlane: { expect: 1 } })
    const shop = await node.agent('shop')
    for (const id of ['a', 'b', 'c']) await shop.send('worker', id, { ...REPLICATED, id })
    await shop.publish('news', 'headline', REPLICATED)
    await Promise.all(starts.mock.calls.map((call) => (call.this as Replica).snapshot()))
    // This payload is only in the log.
    await shop.send('worker', 'd', REPLICATED)
    await node.stop()
    const peer = String(node.peerId)
    const pagesIn = async (store: Store): Promise<string[]> =>
      [...store.keys('jobs/page/'), ...store.keys('topics/page/')].sort()
    const recover = (...flags: string[]) =>
      within(['consensus', 'recover', 'control-plane', '--data', dataDir, ...flags])
    assert.doesNotMatch((await recover('--dry-run')).stdout, /Warning/)

    const pages = await withStore(dataDir, peer, async (store) => {
      const stored = await pagesIn(store)
      await store.write([stored[0]!, stored[1]!, stored.at(-1)!].map((key) => ({ key, value: undefined })))
      await store.write([{ key: 'jobs/page/zz', value: Uint8Array.of(0) }])
      return pagesIn(store)
    })
    const { stdout } = await recover('--dry-run')
    assert.match(stdout, /control-plane +1 +\d+ +0\njobs +1 +\d+ +2\ntopics +1 +\d+ +1\n/)
    const { code, stderr } = await recover('--json')
    assert.equal(code, 2)
    const { message, details } = JSON.parse(stderr).error
    assert.match(message, /lacks 2 payloads of "jobs". Their jobs will fail.*1 payload of "topics".*ERR_GAP/)
    assert.equal(details.groups.length, 3)
    assert.deepEqual(await withStore(dataDir, peer, pagesIn), pages)
  })
})
