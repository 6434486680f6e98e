import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { createMesh } from '../../src/testing/index.ts'

describe('the rumours of a mesh at its size limit', () => {
  it('are refused before a late listener would miss one, except those of a quiet node [slow]', async () => {
    await using mesh = await createMesh({ nodes: 6 })
    const options = { ttl: 3_600_000 }
    let accepted = 0
    for (const node of mesh.nodes.slice(1)) {
      const fill = async (): Promise<void> => {
        for (let i = 0; i < 300; i++, accepted++) await node.gossip.spread('noise', randomBytes(60_000), options)
      }
      await assert.rejects(fill(), { code: 'ERR_QUEUE_FULL' })
      await mesh.advance(2_000)
    }
    await mesh.nodes[0]!.gossip.spread('last', 1, options)
    let heard = 0
    for await (const { message } of mesh.nodes[0]!.gossip.listen('*')) {
      if (message.data === 1) break
      heard++
    }
    assert.equal(heard, accepted)
  })
})
