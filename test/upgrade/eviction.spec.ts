import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { RELEASE_0_2, releaseRoot } from '../../scripts/release.ts'
import { createNode, type Node } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { importRelease } from '../kit/import-release.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

const REPLICATED = { durable: 'replicated', timeout: 60_000 } as const
const LOCAL = { listen: ['/ip4/127.0.0.1/tcp/0'], logger: false } as const

needs('git', 'tar').describe('the eviction of replicated publications between releases [slow]', function () {
  this.timeout(300_000)

  it('keeps a voter of 0.2.0 in step, and spares a quiet topic once that voter is upgraded', async () => {
    const released = await importRelease(releaseRoot(RELEASE_0_2))
    await using root = await temporaryFolder()
    await using client: Node = await released.createNode(LOCAL)
    const voters: Node[] = []
    await using _ = { [Symbol.asyncDispose]: async () => void (await Promise.all(voters.map((one) => one.stop()))) }
    const start = async (i: number, create = createNode): Promise<void> => {
      await voters[i]?.stop()
      const own = { controlPlane: { expect: 3 }, limits: { topicBytes: 2 ** 20 }, dataDir: join(root.path, String(i)) }
      voters[i] = await create({ ...LOCAL, ...own, bootstrap: client.multiaddrs })
    }
    const groupOf = (node: Node) => node.controlPlane().groups.find(({ group }) => group === 'topics')
    const inStep = () =>
      until(
        'the voters agree',
        () => voters.every((one) => groupOf(one)?.applied === (groupOf(voters[0]!)?.applied || -1)),
        60_000
      )
    const shop = await client.agent('shop')
    /** Returns the orders that a durable subscriber of 0.2.0 gets after twice the retention of telemetry. */
    const trial = async (topic: string): Promise<unknown[]> => {
      const open = () => shop.subscribe(topic, { name: topic, durable: 'replicated' })
      const first = open()
      await first.ready
      await first.close()
      for (let order = 0; order < 20; order++)
        await Promise.all([
          shop.publish(topic, order, REPLICATED),
          shop.publish('telemetry', randomBytes(100_000), REPLICATED)
        ])
      await inStep()
      await using orders = open()
      const got: unknown[] = []
      for await (const { data } of orders) if (got.push(data) === 20) break
      return got
    }

    for (const i of [0, 1]) await start(i)
    await start(2, released.createNode)
    await inStep()
    // A restart of the released voter leaves the lead to a current one.
    await voters[2]!.stop()
    await shop.publish('telemetry', 0, REPLICATED)
    await start(2, released.createNode)
    await assert.rejects(trial('refunds'), { code: 'ERR_GAP' })
    await start(0, released.createNode)
    await inStep()

    for (const i of [0, 2]) {
      await start(i)
      await inStep()
    }
    assert.deepEqual(await trial('orders'), [...Array(20).keys()])
  })
})
