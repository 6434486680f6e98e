import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { releaseRoot, SECOND_RELEASE } from '../../scripts/release.ts'
import { createNode } from '../../src/index.ts'
import * as maintenance from '../../src/node/data-folder.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { importRelease } from '../kit/import-release.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

/** Counts a run in a consensus group, repeats the ids of earlier runs, and leaves a message and a publication. */
async function run(create: typeof createNode, dataDir: string, count: number): Promise<void> {
  await using node = await create({ dataDir })
  const group = await node.consensus('config', { voters: [node.peerId] })
  assert.equal((await group.read('runs')) ?? 0, count - 1)
  await group.propose('runs', count)
  const shop = await node.agent('shop')
  await node.agent('audit', { receive: () => {} })
  for (let earlier = 1; earlier <= count; earlier++) {
    const { status } = await shop.send('audit', { run: earlier, by: 'shop' }, { id: `run-${earlier}` })
    assert.equal(status, earlier < count ? 'duplicate' : 'delivered')
  }
  await shop.send('billing', count, { durable: true })
  await shop.publish('news', count, { durable: true })
  await node.stop({ drain: false })
}

describe('a deployment that is rolled back to the second release [slow]', () => {
  needs('git', 'tar').it('keeps its data, can restore its backups, and can be upgraded again', async function () {
    this.timeout(240_000)
    const root = releaseRoot(SECOND_RELEASE)
    const release = await importRelease(root)
    const released = await importRelease<typeof maintenance>(root, 'src/node/data-folder.ts')
    await using folder = await temporaryFolder()
    const [dataDir, restored, file] = [
      join(folder.path, 'data'),
      join(folder.path, 'restored'),
      join(folder.path, 'tar')
    ]
    await run(createNode, dataDir, 1)
    await run(release.createNode, dataDir, 2)
    assert.deepEqual((await maintenance.verifyData(dataDir)).damage, [])
    await run(createNode, dataDir, 3)
    assert.ok(!existsSync(join(dataDir, 'groups', 'restored')))

    await maintenance.backupData(dataDir, file)
    await released.restoreData(restored, file)
    assert.deepEqual((await released.verifyData(restored)).damage, [])
    await run(release.createNode, restored, 4)
    await run(createNode, restored, 5)
    await using node = await createNode({ dataDir: restored })
    const received = new Set<number>()
    await node.agent('billing', { receive: ({ data }) => void received.add(data) })
    await until('the messages of all runs', () => received.size === 5)
  })
})
