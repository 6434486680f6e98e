import assert from 'node:assert/strict'
import { createMesh } from '../../src/testing/index.ts'

describe('a subscription that is closed while its node is cut off', () => {
  it('receives no publications after the node reconnects', async () => {
    await using mesh = await createMesh({ nodes: 2, seed: 3 })
    const reader = await mesh.nodes[0]!.agent('reader')
    const shop = await mesh.nodes[1]!.agent('shop')
    const delivery = 'at-least-once'
    const [orders, stock] = ['orders', 'stock'].map((topic) => reader.subscribe(topic, { delivery }))
    await Promise.all([orders!.ready, stock!.ready])
    mesh.partition([0], [1])
    await mesh.advance(20_000)
    await orders!.close()
    await mesh.advance(1_000)
    mesh.heal()
    await mesh.advance(10_000)
    assert.equal((await shop.publish('stock', 1)).subscribers, 1)
    assert.equal((await shop.publish('orders', 1)).subscribers, 0)
  })
})
