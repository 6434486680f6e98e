import assert from 'node:assert/strict'
import { releaseRoot, SECOND_RELEASE } from '../../scripts/release.ts'
import { createNode, type Node } from '../../src/index.ts'
import { importRelease } from '../kit/import-release.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'
import { readAll } from '../pubsub/loops.ts'

const limits = { members: 2 }
const listen = ['/ip4/127.0.0.1/tcp/0']

describe('a released publisher in a mesh that is larger than the view [slow]', () => {
  needs('git', 'tar').it('reaches streams and log readers outside its view, once and in order', async function () {
    this.timeout(240_000)
    const release = await importRelease(releaseRoot(SECOND_RELEASE))
    await using stack = new AsyncDisposableStack()
    const nodes: Node[] = []
    for (const create of [createNode, createNode, createNode, createNode, release.createNode]) {
      const node = stack.use(await create({ listen, limits, bootstrap: nodes[0]?.multiaddrs.map(String) ?? [] }))
      if (nodes.push(node) > 1) await node.ready({ timeout: 60_000 })
    }
    const shop = await nodes.pop()!.agent('shop')
    const readers = await Promise.all(nodes.map((node) => node.agent('reader')))
    const subscriptions = readers.flatMap((reader) => [
      reader.subscribe('orders', { delivery: 'at-least-once' }),
      reader.subscribe('orders', { from: 'now' })
    ])
    await Promise.all(subscriptions.map(({ ready }) => ready))
    const seen = subscriptions.map(readAll)
    // Only its broadcasts reveal this publisher, and a broadcast is lost while the overlay forms.
    let count = 0
    const publish = async (): Promise<boolean> => {
      await shop.publish('orders', count++)
      return seen.every(({ data }) => data.length > 0)
    }
    await until('every subscription has met the publisher', publish, 90_000)
    await until('the last publication', () => seen.every(({ data }) => data.at(-1) === count - 1), 90_000)
    for (const { data, gaps } of seen) {
      const first = data[0] as number
      assert.deepEqual({ data, gaps }, { data: data.map((_, i) => first + i), gaps: [] })
    }
  })
})
