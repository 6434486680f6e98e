import assert from 'node:assert/strict'
import { createMesh } from '../../src/testing/index.ts'

describe('discovery after an outage', () => {
  it('asks a host again as soon as it is back', async () => {
    await using mesh = await createMesh({ nodes: [{ logger: false }, { logger: false }] })
    const node = mesh.nodes[1]!
    await mesh.nodes[0]!.agent('greeter', { handle: { greet: () => 'hello' } })
    await mesh.advance(1_000)
    mesh.partition([0], [1])
    assert.deepEqual(await node.discover(), [])
    await mesh.advance(1_000)
    mesh.heal()
    await node.ready({ peers: 1 })
    await mesh.advance(500)
    assert.equal((await node.discover()).length, 1)
  })
})
