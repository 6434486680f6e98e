import assert from 'node:assert/strict'
import type { GossipMap, Rumour } from '../../src/gossip/types.ts'
import type { Node } from '../../src/node/node.ts'
import type { SimulatedNodeOptions } from '../../src/testing/mesh.ts'
import { type MeshBackend, meshes, tierOf } from './meshes.ts'

/** Collects the rumours that a node receives. */
function hear(node: Node, pattern: string): Rumour[] {
  const heard: Rumour[] = []
  void (async () => {
    for await (const rumour of node.gossip.listen(pattern)) heard.push(rumour)
  })()
  return heard
}

/** Node options that select each broadcast protocol. */
const broadcasts: Record<string, SimulatedNodeOptions> = {
  gossipsub: { overlay: { type: 'full-mesh' } },
  Plumtree: { overlay: { type: 'hyparview' } }
}

const grounds = Object.entries(meshes).flatMap(([where, lay]) =>
  Object.entries(broadcasts).map(([broadcast, options]) => ({ name: `${broadcast}, ${where}`, lay, options }))
)

for (const { name, lay, options } of grounds) {
  describe(`gossip over ${name}`, () => {
    let fixture: MeshBackend
    let nodes: readonly Node[]

    before(async () => {
      fixture = await lay(4, options)
      nodes = fixture.nodes
    })
    after(() => fixture.stop())

    it(`delivers matching rumours to every node once, with origin and hop count${tierOf(lay)}`, async () => {
      const [first] = nodes as [Node]
      const heard = nodes.map((node) => hear(node, 'config.*'))
      const data = { limit: 40, at: new Date(0), of: new Map([['a', Uint8Array.of(1, 2)]]), big: 2n ** 70n }
      await fixture.run(first.gossip.spread('config.changed', data))
      await fixture.run(first.gossip.spread('config.deep.changed', 0))
      await fixture.run(first.gossip.spread('config.ended', 1))
      await fixture.until(() => heard.every((list) => list.length >= 2))
      for (const [i, list] of heard.entries()) {
        const byTopic = list.toSorted((a, b) => String(a.message.subject).localeCompare(String(b.message.subject)))
        assert.deepEqual(
          byTopic.map(({ message }) => message.data),
          [data, 1]
        )
        assert.deepEqual(
          byTopic.map(({ message }) => message.routing?.topic),
          ['config.changed', 'config.ended']
        )
        for (const { hops, origin } of list) {
          assert.equal(origin, first.peerId.toString())
          assert.ok(i === 0 ? hops === 0 : hops >= 1 && hops < 8, `${hops} hops`)
        }
      }
    })

    it('delivers unexpired rumours to a new listener', async () => {
      const [first, , , last] = nodes as [Node, Node, Node, Node]
      await fixture.run(first.gossip.spread('late.news', 'still true'))
      await fixture.run(first.gossip.spread('late.news', 'over soon', { ttl: 1 }))
      const early = hear(last, 'late.>')
      await fixture.until(() => early.length > 0)
      const late = hear(last, 'late.>')
      await fixture.until(() => late.length > 0)
      assert.equal(late[0]!.message.data, 'still true')
    })

    it('replicates maps and sets to all nodes, including late joiners', async () => {
      const maps = nodes.map((node) => node.gossip.map<unknown>('flags'))
      const [a, b, c] = maps as [GossipMap, GossipMap, GossipMap]
      await fixture.run(Promise.all(maps.map(({ ready }) => ready)))
      a.set('dark-mode', true)
      b.set('limits', new Map([['max', 40]]))
      await fixture.until(() => maps.every((map) => map.size === 2))
      assert.deepEqual(c.get('limits'), new Map([['max', 40]]))
      const changes = c.watch()
      assert.equal(b.delete('dark-mode'), true)
      const { value } = await fixture.run(changes.next())
      assert.deepEqual(value, { key: 'dark-mode', value: undefined, origin: undefined })
      await fixture.until(() => maps.every((map) => map.size === 1))

      const kind = 'observed-remove-set'
      const online = nodes.slice(0, 3).map((node) => node.gossip.map('online', { kind }))
      for (const [i, set] of online.entries()) set.add({ node: i })
      for (let i = 0; i < 2_000; i++) online[0]!.add(i)
      const late = nodes[3]!.gossip.map('online', { kind })
      await fixture.run(late.ready)
      await fixture.until(() => late.size === 2_003)
      assert.ok(late.has({ node: 2 }) && late.has(1_999) && !late.has('x'))
    })
  })
}
