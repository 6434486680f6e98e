import assert from 'node:assert/strict'
import type { Node } from '../../src/index.ts'
import { createMesh } from '../../src/testing/index.ts'

describe('links between agents whose key is revoked', () => {
  it('are replaced without counting a violation against the peer', async () => {
    await using mesh = await createMesh({ nodes: [{}, {}], seed: 6 })
    const [shop, office] = mesh.nodes as [Node, Node]
    await office.agent('bank', { handle: { pay: async ({ security }) => security!.key } })
    const till = await shop.agent('till')
    const pay = async () => (await till.request('bank', 5, { type: 'pay', encrypt: true })).data as string
    const key = await pay()
    await shop.keys.revoke(key)
    await mesh.advance(5_000)
    assert.notEqual(await pay(), key)
    assert.deepEqual(
      [shop, office].map((node) => node.counters().streamsRefused),
      [0, 0]
    )
  })
})
