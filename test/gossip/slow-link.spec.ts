import assert from 'node:assert/strict'
import { advanceUntil, assertCrossedOnce, payload, slowMesh } from '../pubsub/slow-link.ts'

const COUNT = 10
const BYTES = 60_000

describe('gossip on a slow link', () => {
  for (const isLate of [true, false]) {
    const path = isLate ? 'anti-entropy' : 'the broadcast'

    it(`sends rumours once through ${path}`, async () => {
      await using mesh = await slowMesh()
      const { gossip } = mesh.nodes[0]!
      let heard = 0
      const listen = async (): Promise<void> => {
        for await (const _ of mesh.nodes[1]!.gossip.listen('news')) heard++
      }
      if (!isLate) listen().catch(() => {})
      await mesh.advance(5_000)
      await Promise.all(Array.from({ length: COUNT }, () => gossip.spread('news', payload(BYTES))))
      if (isLate) listen().catch(() => {})
      await advanceUntil(mesh, () => heard === COUNT)
      await assertCrossedOnce(mesh, COUNT * BYTES)
      assert.equal(heard, COUNT)
    })
  }

  it('fetches a map once, and is ready only when it has all of it', async () => {
    await using mesh = await slowMesh({ nodes: 3 })
    mesh.crash(1)
    const maps = [0, 2].map((i) => mesh.nodes[i]!.gossip.map('models'))
    for (let i = 0; i < 2 * COUNT; i++) maps[0]!.set(`model-${i}`, payload(BYTES))
    await mesh.advance(15_000)
    const node = await mesh.restart(1)
    await node.ready({ peers: 2 })
    const replica = node.gossip.map('models')
    await replica.ready
    assert.equal(replica.size, 2 * COUNT)
    await assertCrossedOnce(mesh, 2 * COUNT * BYTES)
  })
})
