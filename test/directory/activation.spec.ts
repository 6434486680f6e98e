import assert from 'node:assert/strict'
import type { Node } from '../../src/index.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'

describe('directory activation', () => {
  let mesh: Mesh
  afterEach(() => mesh.stop())

  /** Hosts an agent outside the view of `caller`, and calls it from there. */
  const asks = async (caller: Node): Promise<unknown> => {
    const known = new Set(caller.peers().map(({ peerId }) => peerId))
    const stranger = mesh.nodes.find((node) => node !== caller && !known.has(String(node.peerId)))!
    await mesh.run(stranger.agent('worker', { handle: { who: () => stranger.name } }))
    const asker = await mesh.run(caller.agent('asker'))
    return (await mesh.run(asker.request('worker', 0, { type: 'who' }))).data === stranger.name
  }

  it('makes all hosts announce their agents once any view is full', async () => {
    const nodes = Array.from({ length: 8 }, (_, i) => (i === 5 ? { limits: { members: 3 } } : {}))
    mesh = await createMesh({ nodes, seed: 3, ready: false })
    await mesh.advance(20_000)
    assert.deepEqual(
      mesh.nodes.map((node) => node.peers().length),
      [7, 7, 7, 7, 7, 3, 7, 7]
    )
    assert.equal(await asks(mesh.nodes[5]!), true)
  })
})
