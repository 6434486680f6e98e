import assert from 'node:assert/strict'
import { createMesh } from '../../src/testing/index.ts'

describe('a group whose name other voters serve', () => {
  it('is not created, so one lock has one holder, and opens with the right voters afterwards', async () => {
    await using mesh = await createMesh({ nodes: 2, disks: true })
    const [first, second] = [mesh.nodes[0]!, mesh.nodes[1]!]
    const lock = await (await first.consensus('config', { voters: [first.peerId] })).lock('deploy')
    await mesh.advance(1_000)
    await assert.rejects(second.consensus('config', { voters: [second.peerId] }), { code: 'ERR_VOTERS_MISMATCH' })
    const client = await second.consensus('config', { voters: [first.peerId] })
    await lock.release()
    assert.ok((await client.lock('deploy')).token > lock.token)
  })
})
