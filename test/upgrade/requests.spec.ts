import assert from 'node:assert/strict'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import { RELEASE_0_2, releaseRoot } from '../../scripts/release.ts'
import { createNode } from '../../src/index.ts'
import { needs } from '../kit/programs.ts'

needs('git', 'tar').describe("a handler's maxDuration in a mesh with 0.2.0 [slow]", function () {
  this.timeout(120_000)

  it('is ignored by an old caller, and covers an old instance of the pool', async () => {
    const release = await import(String(pathToFileURL(join(await releaseRoot(RELEASE_0_2), 'src/index.ts'))))
    const options = { listen: ['/ip4/127.0.0.1/tcp/0'], logger: false, limits: { requestTimeout: 1_500 } } as const
    await using old = await release.createNode(options)
    await using node = await createNode({ ...options, bootstrap: old.multiaddrs })
    await node.ready({ peers: 1 })
    const think = ({ data }: { data: number }) => sleep(data, 'done')
    const model = await node.agent('model', { handle: { think: [think, { maxDuration: 60_000 }] } })
    const caller = await old.agent('caller')
    assert.equal((await caller.request('model', 0, { type: 'think' })).data, 'done')
    assert.deepEqual((await caller.discover({ name: 'model' }))[0].operations, [{ type: 'think', kind: 'request' }])
    await assert.rejects(caller.request('model', 2_000, { type: 'think' }), /after 1500 ms/)

    await old.agent('model', { handle: { think } })
    const answers = await Array.fromAsync(model.gather('model', 2_000, { type: 'think' }), ({ reply }) => reply?.data)
    assert.deepEqual(answers, ['done', 'done'])
  })
})
