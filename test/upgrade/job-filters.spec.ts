import assert from 'node:assert/strict'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { RELEASE_0_2, releaseRoot } from '../../scripts/release.ts'
import { createNode, type Node } from '../../src/index.ts'
import { collect } from '../jobs/kit.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { needs } from '../kit/programs.ts'

needs('git', 'tar').describe('the filters of replicated jobs during an upgrade [slow]', function () {
  this.timeout(300_000)

  it('are refused by a voter of 0.2.0, and leave it readable until a purge', async () => {
    const released = await import(String(pathToFileURL(join(await releaseRoot(RELEASE_0_2), 'src/index.ts'))))
    const local = { listen: ['/ip4/127.0.0.1/tcp/0'], logger: false } as const
    await using root = await temporaryFolder()
    await using client = await createNode(local)
    const { jobs } = client
    const wait = { timeout: 60_000 }
    const start = (create: typeof createNode): Promise<Node> =>
      create({ ...local, controlPlane: { expect: 1 }, dataDir: root.path, bootstrap: client.multiaddrs })
    const cancelled = async () => (await collect(jobs.list({ agent: 'worker', state: 'cancelled', ...wait }))).length
    {
      await using _ = await start(released.createNode)
      await (await client.agent('front')).send('worker', 1, { durable: 'replicated', id: 'a', ...wait })
      await jobs.cancel('worker', 'a', wait)
      const calls = [
        () => collect(jobs.list({ idPrefix: 'b' })),
        () => jobs.failures(),
        () => jobs.retryAll({ state: 'cancelled' }),
        () => jobs.cancelAll({}),
        () => jobs.purge({}),
        () => jobs.retry('worker', 'a', { discardSteps: true })
      ]
      for (const call of calls) await assert.rejects(call, { code: 'ERR_UNSUPPORTED', message: /on every voter/ })
      assert.equal(await cancelled(), 1)
    }
    {
      await using _ = await start(createNode)
      assert.equal(await jobs.retryAll({ state: 'cancelled', ...wait }), 1)
      assert.deepEqual([await jobs.cancelAll(wait), await jobs.purge({ dryRun: true, ...wait })], [1, 1])
    }
    await using _ = await start(released.createNode)
    assert.equal(await cancelled(), 1)
  })
})
