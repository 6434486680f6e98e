import assert from 'node:assert/strict'
import { RELEASE_0_3, RELEASES, releaseRoot } from '../../scripts/release.ts'
import { createNode, type Node } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { importRelease } from '../kit/import-release.ts'
import { numbers } from '../kit/numbers.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'
import { readAll } from '../pubsub/loops.ts'

const limits = { retention: { bytes: 65_536 } }

/** Publishes each order and 50 other messages. */
async function publish(node: Node, orders: number[]): Promise<void> {
  const shop = await node.agent('shop')
  for (const order of orders) {
    await Promise.all(numbers(50).map(() => shop.publish('logs', 'noise')))
    await shop.publish('orders', order, { durable: true })
  }
}

async function read(node: Node, publisher: Node, pattern: string) {
  const from = { sequence: 1, publisher: String(publisher.peerId) }
  const seen = readAll((await node.agent('reader')).subscribe(pattern, { from }))
  await until(`the last order on ${pattern}`, () => seen.data.includes(19))
  return seen
}

needs('git', 'tar').describe('a flooded publication log and the releases [slow]', function () {
  // The first run installs the releases.
  this.timeout(240_000)

  for (const commit of RELEASES) {
    it(`works with the data and the subscribers of ${commit.slice(0, 8)}`, async () => {
      const release = await importRelease(releaseRoot(commit))
      await using folder = await temporaryFolder()
      const options = { dataDir: folder.path, limits }
      for (const [create, orders] of [
        [release.createNode, [0]],
        [createNode, numbers(20).slice(1)]
      ] as const) {
        await using node = await create(options)
        await publish(node, [...orders])
      }
      {
        await using publisher = await createNode(options)
        await using old = await release.createNode({ bootstrap: publisher.multiaddrs.map(String) })
        assert.deepEqual(await read(old, publisher, 'orders'), { data: numbers(20), gaps: [] })
        const { data, gaps } = await read(old, publisher, '>')
        assert.deepEqual(data.filter(Number.isInteger), numbers(20))
        assert.equal((gaps as number[]).reduce((sum, count) => sum + count) + data.length, 20 * 51)
      }
      // No folder can be rolled back to the first release.
      if (commit === RELEASES[0]) return
      await using rolledBack = await release.createNode(options)
      const orders = await read(rolledBack, rolledBack, 'orders')
      // Releases up to 0.3.0 do not read packed entries.
      if (RELEASES.indexOf(commit) <= RELEASES.indexOf(RELEASE_0_3)) assert.equal(orders.gaps.length, 1)
      else assert.deepEqual(orders, { data: numbers(20), gaps: [] })
    })
  }
})
