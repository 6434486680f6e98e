import assert from 'node:assert/strict'
import { join } from 'node:path'
import { releaseRoot, SECOND_RELEASE } from '../../scripts/release.ts'
import { createNode, type Node } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { importRelease } from '../kit/import-release.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

const WAIT = { timeout: 120_000 }

needs('git', 'tar').describe('a rolling upgrade of configured voters [slow]', () => {
  it('starts the groups of replicated jobs and topics with a majority, and the last voter joins them', async function () {
    this.timeout(400_000)
    const released = await importRelease(releaseRoot(SECOND_RELEASE))
    await using folder = await temporaryFolder()
    await using stack = new AsyncDisposableStack()
    const client = stack.use(await createNode())
    const folders = [...'abc'].map((name) => join(folder.path, name))
    const voters: string[] = []
    for (const dataDir of folders) {
      await using node = await released.createNode({ dataDir, start: false })
      voters.push(String(node.peerId))
    }
    const start = async (create: typeof createNode, i: number): Promise<Node> =>
      stack.use(
        await create({ dataDir: folders[i], bootstrap: client.multiaddrs.map(String), controlPlane: { voters } })
      )
    const nodes = await Promise.all(folders.map((_, i) => start(released.createNode, i)))
    const upgrade = async (i: number): Promise<void> => {
      await nodes[i]!.stop()
      nodes[i] = await start(createNode, i)
    }
    await client.placement.place('ledger', client.peerId, WAIT)

    await upgrade(0)
    await until('the old voters to be reported', () => client.controlPlane().problem?.reason === 'outdated')
    await assert.rejects(client.jobs.get('worker', 'one', { timeout: 200 }), {
      code: 'ERR_NO_CONSENSUS',
      message: /earlier release/
    })

    const front = await client.agent('front')
    await assert.rejects(front.publish('orders', 0, { durable: 'replicated', timeout: 200 }), {
      code: 'ERR_NO_CONSENSUS',
      message: /"topics".*earlier release/
    })

    await upgrade(1)
    await front.publish('orders', 1, { durable: 'replicated', ...WAIT })
    await front.send('worker', 1, { id: 'one', durable: 'replicated', ...WAIT })

    await upgrade(2)
    const caughtUp = () => nodes[2]!.controlPlane().groups.filter(({ applied }) => applied > 1)
    await until('the last voter to catch up', () => caughtUp().length === 2)
    await nodes[0]!.stop()
    assert.equal((await client.jobs.get('worker', 'one', WAIT))?.state, 'waiting')
    await using orders = front.subscribe('orders', { from: { sequence: 1, publisher: 'control-plane/topics' } })
    assert.equal((await orders[Symbol.asyncIterator]().next()).value.data, 1)
    assert.equal((await client.placement.of('ledger', WAIT))?.peer, String(client.peerId))
  })
})
