import assert from 'node:assert/strict'
import { RELEASE_0_3, releaseRoot } from '../../scripts/release.ts'
import { createNode, type Node } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { importRelease } from '../kit/import-release.ts'
import { needs } from '../kit/programs.ts'

needs('git', 'tar').describe('a placed agent in a mesh with 0.3.0 [slow]', () => {
  it('moves between the releases, and a request waits for an old standby', async function () {
    this.timeout(400_000)
    const released = await importRelease(releaseRoot(RELEASE_0_3))
    await using folder = await temporaryFolder()
    await using stack = new AsyncDisposableStack()
    const voter = stack.use(await released.createNode({ dataDir: folder.path, controlPlane: { expect: 1 } }))
    const bootstrap = voter.multiaddrs.map(String)
    const startHost = async (create: typeof createNode, name: string): Promise<Node> => {
      const node = stack.use(await create({ bootstrap }))
      await node.agent('feed', { placed: true, handle: { where: () => name } })
      await node.ready({ peers: name === 'first' ? 2 : 3 })
      return node
    }
    const client = stack.use(await createNode({ bootstrap }))
    const caller = await client.agent('caller')
    const where = async (): Promise<unknown> => (await caller.request('feed', null, { type: 'where' })).data
    const first = await startHost(released.createNode, 'first')
    const second = await startHost(createNode, 'second')
    await client.placement.place('feed', String(first.peerId), { timeout: 20_000 })
    await first.stop()
    assert.equal(await where(), 'second')
    await startHost(released.createNode, 'third')
    await second.stop({ drain: false })
    assert.equal(await where(), 'third')
  })
})
