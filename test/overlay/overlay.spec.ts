import assert from 'node:assert/strict'
import type { NodeEvent } from '../../src/node/events.ts'
import type { Node } from '../../src/node/node.ts'
import { createMesh, type Mesh } from '../../src/testing/index.ts'

function record(node: Node): NodeEvent[] {
  const events: NodeEvent[] = []
  void (async () => {
    for await (const event of node.events()) if (event.kind.startsWith('overlay')) events.push(event)
  })()
  return events
}

const types = (mesh: Mesh) => mesh.nodes.map(({ overlay }) => overlay.type)
const connections = (node: Node) => node.peers().filter(({ transport }) => transport !== undefined).length

describe('an overlay', () => {
  it('switches to HyParView above the full-mesh limit and closes idle connections [slow]', async () => {
    const limits = { fullMesh: 8 }
    await using mesh = await createMesh({ nodes: Array.from({ length: 14 }, () => ({ limits })) })
    await mesh.advance(10_000)
    assert.deepEqual(new Set(types(mesh)), new Set(['hyparview']))
    for (const { overlay } of mesh.nodes) {
      assert.ok(overlay.neighbours.length >= 4 && overlay.neighbours.length <= 7, `${overlay.neighbours.length}`)
    }
    const before = mesh.nodes.reduce((sum, node) => sum + connections(node), 0)
    await mesh.advance(120_000)
    const after = mesh.nodes.reduce((sum, node) => sum + connections(node), 0)
    assert.ok(after < 0.85 * before, `${before} ends of connections before, ${after} after`)
    for (const node of mesh.nodes) assert.equal(node.peers().length, 13)
  })

  it('closes idle connections although every node has a map open [slow]', async () => {
    const limits = { fullMesh: 8 }
    await using mesh = await createMesh({ nodes: Array.from({ length: 20 }, () => ({ limits })) })
    for (const node of mesh.nodes) node.gossip.map('settings')
    await mesh.advance(150_000)
    const mean = mesh.nodes.reduce((sum, node) => sum + connections(node), 0) / mesh.nodes.length
    assert.ok(mean < 9, `${mean} connections per node`)
  })

  it('keeps its neighbours after a manual change until it has new ones', async () => {
    await using mesh = await createMesh({ nodes: 6 })
    const events = record(mesh.nodes[0]!)
    for (const node of mesh.nodes) node.overlay.use({ type: 'tree', fanout: 2 })
    await mesh.advance(5_000)
    assert.deepEqual(new Set(types(mesh)), new Set(['tree']))
    const ends = mesh.nodes.reduce((sum, { overlay }) => sum + overlay.neighbours.length, 0)
    assert.equal(ends, 2 * 5, 'a tree of six has five links')
    for (const node of mesh.nodes) node.overlay.use('auto')
    await mesh.advance(40_000)
    assert.deepEqual(new Set(types(mesh)), new Set(['full-mesh']))
    const told = events.flatMap((event) => (event.kind === 'overlay-changed' ? [event.overlay] : []))
    assert.deepEqual(told, ['tree', 'full-mesh'])
  })

  it('reports peers with a different overlay and still broadcasts to them', async () => {
    const limits = { directFanout: 0 }
    const nodes = Array.from({ length: 6 }, () => ({ limits, overlay: { type: 'full-mesh' } as const }))
    await using mesh = await createMesh({ nodes })
    const events = mesh.nodes.map(record)
    for (const node of mesh.nodes.slice(0, 3)) node.overlay.use({ type: 'hyparview' })
    const heard = await Promise.all(
      mesh.nodes.map(async (node, i) => {
        const listener = await node.agent(`listener-${i}`)
        const subscription = listener.subscribe('news', { delivery: 'at-most-once' })
        const all: unknown[] = []
        void (async () => {
          for await (const { data } of subscription) all.push(data)
        })()
        await subscription.ready
        return all
      })
    )
    await mesh.advance(30_000)
    for (const [i, node] of mesh.nodes.entries()) await (await node.agent(`publisher-${i}`)).publish('news', i)
    await mesh.advance(10_000)
    for (const all of heard) assert.deepEqual(all.toSorted(), [0, 1, 2, 3, 4, 5])
    const mixed = events[0]!.filter(({ kind }) => kind === 'overlay-mixed')
    assert.equal(mixed.length, 3, 'one for each that has a full mesh')
  })

  it('does not report the overlay of a crowded node', async () => {
    await using mesh = await createMesh({ nodes: [{}, {}, {}, { limits: { members: 1 } }], ready: false })
    const events = mesh.nodes.map(record)
    await mesh.advance(30_000)
    assert.deepEqual([mesh.nodes[0]!.overlay.type, mesh.nodes[3]!.overlay.type], ['full-mesh', 'hyparview'])
    assert.ok(!events.flat().some(({ kind }) => kind === 'overlay-mixed'))
  })
})
