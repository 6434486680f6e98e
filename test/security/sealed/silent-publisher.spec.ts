import assert from 'node:assert/strict'
import type { Node } from '../../../src/index.ts'
import { eventsOf, withMesh } from '../../agent/fixtures.ts'
import { numbers } from '../../kit/numbers.ts'

const SECRETLY = { encrypt: true, durable: true } as const

describe('a publisher that does not supply its keys', () => {
  for (const [how, options] of [
    ['acknowledged', { delivery: 'at-least-once' }],
    ['durable', { durable: true, name: 'books' }]
  ] as const) {
    it(`does not block a subscription that is ${how}, and its messages follow in order later`, async () => {
      await withMesh({ nodes: 3, disks: true }, async (mesh) => {
        const [silent, lively, reader] = mesh.nodes as [Node, Node, Node]
        const events = eventsOf(mesh, 2)
        const clerk = await mesh.run(reader.agent('clerk'))
        const subscription = clerk.subscribe('orders.>', options)
        await mesh.run(subscription.ready)
        const shop = await mesh.run(silent.agent('shop'))
        for (const i of numbers(5)) await mesh.run(shop.publish('orders.new', `silent ${i}`, SECRETLY))
        await mesh.advance(1_000)
        mesh.crash(0)
        const market = await mesh.run(lively.agent('market'))
        const heard: unknown[] = []
        const read = async (): Promise<void> => {
          for await (const { data } of subscription) heard.push(data)
        }
        const reading = read()
        reading.catch(() => {})
        for (const i of numbers(50)) await mesh.run(market.publish('orders.new', i, SECRETLY))
        await mesh.advance(20_000)
        assert.deepEqual(heard, numbers(50))
        const told = () => events.filter((event) => event.kind === 'unopened')
        assert.deepEqual(
          told().map((event) => [event.owner, event.publisher, event.released]),
          [['clerk', String(silent.peerId), false]]
        )
        await mesh.advance(200_000)
        assert.equal(heard.length, 50)
        await mesh.restart(0)
        await mesh.advance(30_000)
        assert.deepEqual(
          heard.slice(50),
          numbers(5).map((i) => `silent ${i}`)
        )
        assert.equal(told().at(-1)?.released, true)
        await mesh.run(subscription.close())
        await mesh.run(reading)
      })
    })
  }
})
