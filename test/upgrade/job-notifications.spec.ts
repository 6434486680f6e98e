import assert from 'node:assert/strict'
import { RELEASE_0_4, releaseRoot } from '../../scripts/release.ts'
import * as current from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { importRelease } from '../kit/import-release.ts'
import { needs } from '../kit/programs.ts'

const LOCAL = { listen: ['/ip4/127.0.0.1/tcp/0'], logger: false } as const
const WAIT = { timeout: 60_000 }

needs('git', 'tar').describe('unread notifications beside nodes of 0.4.0 [slow]', function () {
  this.timeout(300_000)

  it('are kept by an older voter, and shown to newer clients after its upgrade', async () => {
    const released: Pick<typeof current, 'createNode'> = await importRelease(releaseRoot(RELEASE_0_4))
    await using root = await temporaryFolder()
    await using node = await current.createNode(LOCAL)
    const joined = { ...LOCAL, bootstrap: node.multiaddrs }
    const voter = { ...joined, controlPlane: { expect: 1 }, dataDir: root.path }
    const unreadAt = async ({ jobs }: current.Node) => {
      const { unreadNotifications, unread } = (await jobs.get('worker', 'job', { steps: true, ...WAIT }))!
      return [unreadNotifications, unread?.map(({ data }) => data)]
    }
    {
      await using _voter = await released.createNode(voter)
      const agent = await node.agent('worker', { receive: (_, ctx) => ctx.waitFor('go') })
      await agent.send('worker', null, { durable: 'replicated', id: 'job', ...WAIT })
      for (const name of ['message', 'go']) await node.jobs.notify('worker', 'job', name, 'late', WAIT)
      await node.jobs.result('worker', 'job', WAIT)
      assert.deepEqual(await unreadAt(node), [1, undefined])
    }
    await using _voter = await current.createNode(voter)
    await using old = await released.createNode(joined)
    assert.deepEqual(await unreadAt(node), [1, ['late']])
    assert.deepEqual(await unreadAt(old), [1, undefined])
  })
})
