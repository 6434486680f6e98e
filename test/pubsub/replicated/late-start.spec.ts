import assert from 'node:assert/strict'
import { topicsMesh } from './kit.ts'

const TOTAL = { ordering: 'total' } as const

describe('a subscription on a node that opens the control plane late', () => {
  it('gets what was ordered since its creation, and nothing earlier', async () => {
    await using kit = await topicsMesh({ voters: 1, others: 2 })
    const { mesh } = kit
    await mesh.nodes[3]!.stop()
    await kit.shop.publish('orders.eu', 'earlier', TOTAL)
    await mesh.nodes[1]!.stop()
    await mesh.nodes[2]!.stop()
    await mesh.advance(1_000)
    await (await mesh.restart(3)).ready()
    const reader = await kit.subscribe(3, {})
    mesh.partition([0, 1, 2], [3])
    await mesh.advance(90_000)
    const shop = await (await mesh.restart(1)).agent('shop')
    await shop.publish('orders.eu', 'while away', TOTAL)
    mesh.heal()
    await mesh.advance(30_000)
    await shop.publish('orders.eu', 'later', TOTAL)
    await mesh.advance(1_000)
    assert.deepEqual([reader.got, reader.errors], [['while away', 'later'], []])
  })
})
