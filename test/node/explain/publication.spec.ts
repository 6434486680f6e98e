import assert from 'node:assert/strict'
import type { KeyValueGroup, Node, SubscribeOptions } from '../../../src/index.ts'
import { withMesh } from '../../agent/fixtures.ts'

const TOPIC = 'orders.new'

async function subscribe(node: Node, options: SubscribeOptions = { delivery: 'at-most-once' }): Promise<void> {
  const agent = await node.agent('reader')
  await agent.subscribe('orders.*', options).ready
}

describe('explaining a publication', () => {
  it('names the route, its alternative and the subscribers without sending', async () => {
    await withMesh({ nodes: Array.from({ length: 4 }, () => ({ limits: { directFanout: 1 } })) }, async (mesh) => {
      const [near, ...far] = mesh.nodes
      const sender = await near!.agent('sender')
      const ways = []
      for (const node of [undefined, ...far]) {
        if (node !== undefined) await subscribe(node)
        // Wait until publishers use the broadcast channel.
        await mesh.advance(5_000)
        const { route, publication } = near!.explain({ data: { total: 1 } }, { topic: TOPIC })
        ways.push([route.chosen, publication!.runnersUp.map(({ chosen }) => chosen).join(), publication!.hosts])
        assert.equal((await sender.publish(TOPIC, 1)).path, route.chosen)
      }
      assert.deepEqual(ways, [
        ['local', '', 0],
        ['direct', 'gossip', 1],
        ['gossip', 'direct', 2],
        ['gossip', 'direct', 3]
      ])
    })
  })

  it('counts this node and at-least-once subscribers', async () => {
    await withMesh({ nodes: 2 }, async (mesh) => {
      const [near, far] = mesh.nodes
      await subscribe(near!)
      const told = () => near!.explain({ data: 1 }, { topic: TOPIC })
      assert.deepEqual(
        [told().route.chosen, told().transport.chosen, told().authority.chosen],
        ['local', 'local', 'allowed']
      )
      await subscribe(far!, { delivery: 'at-least-once' })
      const { route, guarantee, publication } = told()
      assert.equal(route.chosen, 'direct')
      assert.match(guarantee.reason, /at-least-once on 1/)
      assert.deepEqual(
        publication!.readers.map(({ peer, path, delivery }) => [peer, path, delivery]),
        [
          [String(near!.peerId), 'local', 'at-most-once'],
          [String(far!.peerId), 'direct', 'at-least-once']
        ]
      )
    })
  })

  it('names at-least-once delivery until a subscriber requests less', async () => {
    await withMesh({ nodes: 2 }, async (mesh) => {
      const [near, far] = mesh.nodes
      const guarantee = () => near!.explain({ data: 1 }, { topic: TOPIC }).guarantee.chosen
      await subscribe(far!, {})
      assert.equal(guarantee(), 'at-least-once')
      await subscribe(near!, { overflow: 'drop-oldest' })
      assert.equal(guarantee(), 'at-most-once')
    })
  })

  it('names the total-order group and the subscribers that have not opened it', async () => {
    await withMesh({ nodes: 4 }, async (mesh) => {
      const members = mesh.nodes.slice(0, 3)
      const voters = members.map(({ peerId }) => peerId)
      const [{ name: group }] = (await Promise.all(members.map((node) => node.consensus('orders', { voters })))) as [
        KeyValueGroup
      ]
      const [near, second, , stranger] = mesh.nodes
      for (const node of [second!, stranger!]) await subscribe(node)
      await mesh.advance(2_000)
      const message = { data: 1, guarantee: { mode: 'at-most-once', ordering: 'total', group } } as const
      const { route, publication } = near!.explain(message, { topic: TOPIC })
      assert.equal(route.chosen, 'group')
      assert(route.reason.includes(group))
      assert.match(publication!.runnersUp[0]!.reason, /^without total order: over links/)
      const reasonAt = (node: Node) => publication!.readers.find(({ peer }) => peer === String(node.peerId))!.reason
      assert.match(reasonAt(second!), /^it reads the log/)
      assert.match(reasonAt(stranger!), /^not delivered/)
    })
  })

  it('rejects invalid topics and reports forbidden publishers', async () => {
    const authority = [{ effect: 'allow', action: 'publish', from: 'seller', to: 'orders.*' }] as const
    await withMesh({ nodes: [{ authority }] }, async (mesh) => {
      const [node] = mesh.nodes
      const as = (agent: string) =>
        node!.explain({ data: 1, source: `phoenix://${node!.peerId}/${agent}` }, { topic: TOPIC }).authority.chosen
      assert.deepEqual([as('seller'), as('buyer')], ['allowed', 'refused'])
      assert.throws(() => node!.explain({ data: 1 }, { topic: 'orders.*' }), { code: 'ERR_INVALID_TOPIC' })
      const both = { topic: TOPIC, name: 'worker' }
      assert.throws(() => node!.explain({ data: 1 }, both), { code: 'ERR_CONFIG', details: { key: 'topic' } })
    })
  })
})
