import assert from 'node:assert/strict'
import type { Node, Subscription } from '../../src/index.ts'
import { assemble } from '../../src/node/assemble.ts'
import { resolveConfig } from '../../src/node/config/config.ts'
import { World } from '../../src/testing/world.ts'

const HOUR = 3_600_000

describe('a node restarted with its clock set back two hours', () => {
  for (const [directFanout, path] of [
    [32, 'direct'],
    [0, 'gossip']
  ] as const) {
    it(`reaches all subscribers at once (${path})`, async () => {
      const world = new World({ seed: 3 })
      const run = <T>(promise: Promise<T>) => world.time.run(promise, 60_000)
      const nodes: Node[] = []
      const start = async (name: string, ahead: number, bootstrap: string[]) => {
        const { address, ...place } = await world.place(name)
        const config = resolveConfig({ name, bootstrap, limits: { directFanout } })
        const node = await run(assemble(config, { ...place, clock: world.time.clock(ahead) }))
        nodes.push(node)
        return { node, address }
      }
      const { node, address } = await start('reader', 0, [])
      const reader = await run(node.agent('reader'))
      const read: unknown[][] = []
      for (const delivery of ['at-most-once', 'at-least-once'] as const) {
        const subscription = reader.subscribe('orders', { delivery })
        read.push(dataOf(subscription))
        await run(subscription.ready)
      }
      // Gossip is used only with more than one subscriber.
      const other = await start('other', 0, [address])
      await run((await run(other.node.agent('other'))).subscribe('orders', { delivery: 'at-most-once' }).ready)
      for (const [life, ahead] of [2 * HOUR, 0].entries()) {
        const { node: shop } = await start('shop', ahead, [address])
        await run(shop.ready())
        const agent = await run(shop.agent('shop'))
        await world.time.advance(10_000)
        for (const order of [0, 1]) {
          const evidence = await run(agent.publish('orders', `${life}/${order}`))
          assert.equal(evidence.path, path)
          await world.time.advance(5_000)
        }
        assert.deepEqual(
          read.map((data) => data.splice(0)),
          Array(2).fill([`${life}/0`, `${life}/1`])
        )
        if (life === 0) world.crash('shop')
      }
      await run(Promise.all(nodes.map((one) => one.stop({ drain: false }))))
    })
  }
})

function dataOf(subscription: Subscription): unknown[] {
  const read: unknown[] = []
  const loop = async () => {
    for await (const { data } of subscription) read.push(data)
  }
  void loop()
  return read
}
