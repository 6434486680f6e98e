import assert from 'node:assert/strict'
import { createMesh, type Mesh } from '../../../src/testing/index.ts'

const range = (length: number): number[] => Array.from({ length }, (_, i) => i)

/** A handler that records the data, and takes `ms` for each publication. */
async function listen(mesh: Mesh, node: number, options = {}, ms = 0): Promise<unknown[]> {
  const seen: unknown[] = []
  const agent = await mesh.nodes[node]!.agent(`reader-${node}`)
  const handle = async ({ data }) => {
    await mesh.sleep(ms)
    seen.push(data)
  }
  await mesh.run(agent.subscribe('orders', handle, options).ready)
  return seen
}

describe('a subscription', () => {
  it('gets the entries that causal order holds back, also after their publisher has crashed', async () => {
    await using mesh = await createMesh({ nodes: 3 })
    const [seen] = [await listen(mesh, 0), await listen(mesh, 1)]
    const [second, first] = [await mesh.nodes[1]!.agent('second'), await mesh.nodes[2]!.agent('first')]
    for (const one of [first, second]) await mesh.run(one.publish('orders', 'warm', { delivery: 'at-least-once' }))
    mesh.block(2, 0)
    await mesh.run(first.publish('orders', 'cause'))
    await mesh.advance(100)
    mesh.crash(2, { silent: true })
    for (const n of range(3)) await mesh.run(second.publish('orders', n))
    await mesh.advance(100)
    assert.deepEqual(seen, ['warm', 'warm'])
    mesh.crash(1)
    await mesh.advance(180_000)
    assert.deepEqual(seen, ['warm', 'warm', 0, 1, 2])
  })

  for (const [name, publisher] of Object.entries({ 'its own node': 0, 'another node': 1 })) {
    it(`finishes at a stop what ${name} has published while its queue was full`, async () => {
      await using mesh = await createMesh({ nodes: 2 })
      const seen = await listen(mesh, 0, { maxQueue: { messages: 8 } }, 5)
      const shop = await mesh.nodes[publisher]!.agent('shop')
      for (const n of range(40)) {
        await mesh.run(shop.publish('orders', n))
        await mesh.advance(1)
      }
      await mesh.run(mesh.nodes[0]!.stop())
      assert.deepEqual(seen, range(40))
    })
  }

  it('gets the publications in total order of a group that answers only after it was ready', async () => {
    await using mesh = await createMesh({ nodes: 3, disks: true, controlPlane: { voters: [0] } })
    mesh.crash(0)
    mesh.crash(1)
    await mesh.restart(1)
    const seen = await listen(mesh, 1)
    mesh.pause(1)
    await mesh.restart(0)
    const shop = await mesh.nodes[2]!.agent('shop')
    await mesh.run(shop.publish('orders', 1, { ordering: 'total', timeout: 60_000 }))
    mesh.resume(1)
    await mesh.advance(30_000)
    assert.deepEqual(seen, [1])
  })
})
