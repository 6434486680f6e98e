import assert from 'node:assert/strict'
import type { Agent, Node } from '../../../src/index.ts'
import { createMesh, type Mesh } from '../../../src/testing/index.ts'

const FORBIDDEN = { code: 'ERR_FORBIDDEN' }

/** A ledger that only `planner` on the second node may send to and request from. */
async function fixture() {
  const mesh = await createMesh({ nodes: 4, seed: 11 })
  const [server, first, second, third] = mesh.nodes as [Node, Node, Node, Node]
  server.authority.use([
    { effect: 'allow', action: 'host', from: first.peerId, to: 'planner' },
    { effect: 'allow', action: '*', from: 'planner', to: 'ledger' }
  ])
  await server.agent('ledger', { handle: { read: () => 'read', write: () => 'written' }, receive: () => {} })
  const planner = await first.agent('planner')
  const [helper, other] = [await second.agent('helper'), await third.agent('other')]
  const holders = { helper: { name: 'helper', peer: second.peerId }, other: { name: 'other', peer: third.peerId } }
  const ask = async (agent: Agent, type: string, delegation: string | undefined): Promise<unknown> =>
    (await agent.request('ledger', 1, { type, delegation })).data
  return { mesh, server, planner, helper, other, holders, ask, second }
}

describe('authority: delegations', () => {
  it("grant part of an agent's permissions to the holder only", async () => {
    const { mesh, planner, helper, other, holders, ask, second } = await fixture()
    await using _: Mesh = mesh
    const delegation = planner.delegate(holders.helper, { to: 'ledger', type: 'read' })
    await assert.rejects(ask(helper, 'read', undefined), FORBIDDEN)
    assert.equal(await ask(helper, 'read', delegation), 'read')
    await assert.rejects(ask(helper, 'write', delegation), FORBIDDEN)
    await assert.rejects(helper.send('ledger', 1, { delegation }), FORBIDDEN)
    await assert.rejects(ask(other, 'read', delegation), FORBIDDEN)
    await assert.rejects(ask(await second.agent('neighbour'), 'read', delegation), FORBIDDEN)
  })

  it('can be narrowed but not widened when passed on', async () => {
    const { mesh, planner, helper, other, holders, ask, second } = await fixture()
    await using _: Mesh = mesh
    const both = planner.delegate(holders.helper, { to: 'ledger' })
    const read = planner.delegate(holders.helper, { to: 'ledger', type: 'read' })
    const less = helper.delegate(holders.other, { to: 'ledger', type: 'read', delegation: both })
    const more = helper.delegate(holders.other, { to: '*', delegation: read })
    assert.equal(await ask(other, 'read', less), 'read')
    await assert.rejects(ask(other, 'write', less), FORBIDDEN)
    assert.equal(await ask(other, 'read', more), 'read')
    await assert.rejects(ask(other, 'write', more), FORBIDDEN)
    // An agent can neither pass on another local agent's delegation nor delegate a permission that it lacks.
    const neighbour = await second.agent('neighbour')
    for (const thief of [other, neighbour]) {
      assert.throws(() => thief.delegate(holders.other, { to: 'ledger', delegation: read }), FORBIDDEN)
    }
    await assert.rejects(ask(other, 'read', helper.delegate(holders.other, { to: 'ledger' })), FORBIDDEN)
  })

  it("end on expiry, with the issuer's permission, or by a deny rule", async () => {
    const { mesh, server, planner, helper, holders, ask } = await fixture()
    await using _: Mesh = mesh
    const short = planner.delegate(holders.helper, { to: 'ledger', ttl: 1_000 })
    const long = planner.delegate(holders.helper, { to: 'ledger' })
    assert.equal(await ask(helper, 'read', short), 'read')
    await mesh.advance(1_000)
    await assert.rejects(ask(helper, 'read', short), FORBIDDEN)
    assert.equal(await ask(helper, 'read', long), 'read')
    const { rules } = server.authority
    server.authority.use([...rules, { effect: 'deny', action: 'request', from: holders.helper.peer, to: '*' }])
    await assert.rejects(ask(helper, 'read', long), FORBIDDEN)
    server.authority.use([...rules, { effect: 'deny', action: '*', from: 'planner', to: '*' }])
    await assert.rejects(ask(helper, 'read', long), FORBIDDEN)
    server.authority.use(rules)
    assert.equal(await ask(helper, 'read', long), 'read')
  })

  it('can permit publishing', async () => {
    const { mesh, server, planner, helper, holders } = await fixture()
    await using _: Mesh = mesh
    server.authority.use([
      ...server.authority.rules,
      { effect: 'allow', action: 'publish', from: 'planner', to: 'orders.>' },
      { effect: 'allow', action: 'subscribe', from: 'ledger', to: '*' }
    ])
    const subscription = (await server.agent('ledger')).subscribe('orders.*')
    await subscription.ready
    const delegation = planner.delegate(holders.helper, { action: 'publish', to: 'orders.new' })
    const waitFor = { subscribers: 1 }
    await helper.publish('orders.new', 1, { delegation, waitFor })
    await assert.rejects(helper.publish('orders.old', 1, { delegation, waitFor, timeout: 1_000 }), {
      code: 'ERR_NO_RESPONDERS'
    })
  })

  it('report invalid options', async () => {
    const { mesh, planner, helper, holders } = await fixture()
    await using _: Mesh = mesh
    const refused = { code: 'ERR_CONFIG', details: { key: 'ttl' } }
    assert.throws(() => planner.delegate(holders.helper, { to: 'ledger', ttl: -1 }), refused)
    assert.throws(() => planner.delegate(holders.helper, { to: 'ledger', delegation: 'none' }), {
      code: 'ERR_MALFORMED'
    })
    let delegation = planner.delegate(holders.helper, { to: 'ledger' })
    const again = (): void => {
      for (;;) delegation = helper.delegate(holders.helper, { to: 'ledger', delegation })
    }
    assert.throws(again, { code: 'ERR_MALFORMED', message: /one to 4 grants/ })
  })
})
