import assert from 'node:assert/strict'
import { RELEASE_0_4, releaseRoot } from '../../scripts/release.ts'
import { createNode } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { importRelease } from '../kit/import-release.ts'
import { needs } from '../kit/programs.ts'

needs('git', 'tar').describe('remembered peers between releases [slow]', () => {
  it('include a released node, and leave a folder that the release opens', async function () {
    this.timeout(240_000)
    const released = await importRelease(releaseRoot(RELEASE_0_4))
    await using folder = await temporaryFolder()
    await using seed = await createNode()
    const options = { bootstrap: seed.multiaddrs.map(String), logger: false as const }
    await using old = await released.createNode(options)
    await using first = await createNode({ ...options, dataDir: folder.path })
    await first.ready({ peers: 2 })
    await first.stop()
    await seed.stop()
    await using second = await createNode({ ...options, dataDir: folder.path })
    await second.ready()
    assert.equal(second.peers()[0]!.peerId, String(old.peerId))
    await second.stop()
    await using rolledBack = await released.createNode({ ...options, dataDir: folder.path })
    assert.equal(String(rolledBack.peerId), String(first.peerId))
  })
})
