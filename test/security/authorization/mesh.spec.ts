import assert from 'node:assert/strict'
import type { MeshError, Node } from '../../../src/index.ts'
import { createMesh } from '../../../src/testing/index.ts'

describe('authority: agents', () => {
  it('admits allowed senders whose names are bound', async () => {
    await using mesh = await createMesh({ nodes: [{}, {}, {}], seed: 1 })
    const [server, client, other] = mesh.nodes
    const peer = client!.peerId.toString()
    server!.authority.use([
      { effect: 'allow', action: 'request', from: 'planner', to: 'worker' },
      { effect: 'allow', action: 'host', from: client!.peerId, to: 'planner' }
    ])
    await server!.agent('worker', { handle: { add: ({ data }) => data + 1 }, receive: () => {} })
    const ask = async (node: typeof server, name: string) => {
      await using agent = await node!.agent(name)
      return (await agent.request('worker', 1, { type: 'add' })).data
    }
    assert.equal(await ask(client, 'planner'), 2)
    await assert.rejects(ask(client, 'other'), { code: 'ERR_FORBIDDEN' })
    await assert.rejects(ask(other, 'planner'), { code: 'ERR_FORBIDDEN' })
    assert.equal(await ask(server, 'planner'), 2)
    await assert.rejects(
      ask(server, 'other'),
      ({ code, details }: MeshError) => code === 'ERR_FORBIDDEN' && details !== undefined && 'rule' in details
    )
    const planner = await client!.agent('planner')
    await assert.rejects(planner.send('worker', 1), { code: 'ERR_FORBIDDEN' })
    // Four calls, and the names that two hosts claimed.
    assert.equal(server!.counters().forbidden, 6)
    assert.deepEqual(
      server!.agents('planner').map((one) => one.peer),
      [peer]
    )
  })

  it('explains a missing agent whose host may not use the name', async () => {
    await using mesh = await createMesh({ nodes: 2, seed: 2 })
    const [bank, shop] = mesh.nodes as [Node, Node]
    await bank.agent('ledger')
    shop.authority.use([{ effect: 'allow', action: '*', from: 'planner', to: '*' }])
    const asked = (await shop.agent('planner')).request('ledger', 1, { type: 'read' })
    await assert.rejects(asked, { code: 'ERR_NO_RESPONDERS', message: /1 node\(s\) announce it.* no host rule/ })
  })

  it("rejects a revoked host's messages even when forwarded", async () => {
    await using mesh = await createMesh({ nodes: 3, seed: 3 })
    const [operator, friend, thief] = mesh.nodes as [Node, Node, Node]
    const peer = thief.peerId.toString()
    await assert.rejects(friend.keys.revoke(peer), { code: 'ERR_FORBIDDEN' })
    assert.equal(friend.counters().forbidden, 1)
    const actions = ['admin', 'host', 'gossip', 'request'] as const
    operator.authority.use(actions.map((action) => ({ effect: 'allow', action, from: '*', to: '*' })))
    const heard: unknown[] = []
    for (const node of [operator, friend]) {
      const rumours = node.gossip.listen('news.*')
      void (async () => {
        for await (const { message } of rumours) heard.push(`${node.name}: ${message.data}`)
      })()
    }
    await mesh.advance(2_000)
    mesh.partition([0], [1, 2])
    await thief.gossip.spread('news.today', 'false', { ttl: 120_000 })
    await mesh.advance(2_000)
    await operator.keys.revoke(peer)
    mesh.crash(2)
    mesh.heal()
    await friend.gossip.spread('news.today', 'true')
    await mesh.advance(60_000)
    assert.deepEqual(heard.toSorted(), ['node-0: true', 'node-1: false', 'node-1: true'])
    assert.ok(operator.counters().forbidden > 0)
  })

  it('rejects revocations from a denied zone', async () => {
    await using mesh = await createMesh({ nodes: [{}, { zone: 'eu-b' }, {}], seed: 4 })
    const [node, issuer, other] = mesh.nodes as [Node, Node, Node]
    const allow = { effect: 'allow', action: 'admin', from: issuer.peerId, to: '*' } as const
    issuer.authority.use([allow])
    node.authority.use([allow, { effect: 'deny', action: 'admin', from: '*', to: '*', zone: 'eu-b' }])
    const forbidden = node.counters().forbidden
    await issuer.keys.revoke(other.peerId.toString())
    await mesh.advance(5_000)
    assert.ok(node.counters().forbidden > forbidden)
    assert.ok(node.peers().some(({ peerId }) => peerId === other.peerId.toString()))
  })
})
