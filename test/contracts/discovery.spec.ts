import assert from 'node:assert/strict'
import { z } from 'zod'
import { MeshError } from '../../protocols/errors.ts'
import { lastKnown } from '../../src/contracts/last-known.ts'
import { ProviderLookup } from '../../src/directory/provider-lookup.ts'
import { type AgentDescription, createNode, defineAgent } from '../../src/index.ts'
import { createMesh } from '../../src/testing/index.ts'
import { until } from '../kit/until.ts'

const greeter = defineAgent({
  name: 'greeter',
  description: 'Greets people',
  tags: ['demo'],
  requests: { greet: { input: z.object({ name: z.string(), at: z.date().optional() }) }, reset: {} }
})
const handle = { greet: () => 'hello', reset: () => {} }

const summary = (agents: AgentDescription[]): string[] =>
  agents.map(({ name, instances, operations }) => `${name} x${instances} ${operations.map(({ type }) => type)}`)

describe('discovery', () => {
  it('follows typed and untyped agents as they change', async () => {
    await using mesh = await createMesh({ nodes: 3, seed: 1, latency: [1, 20] })
    const caller = await mesh.nodes[2]!.agent('caller')
    const first = await mesh.nodes[0]!.agent(greeter, { handle })
    await mesh.nodes[1]!.agent(greeter, { handle })
    const plain = await mesh.nodes[1]!.agent('tools.plain', { receive: () => {} })
    assert.deepEqual(summary(await caller.discover()), ['greeter x2 greet,reset', 'tools.plain x1 *'])
    assert.deepEqual(summary(await caller.discover({ tag: 'demo' })), ['greeter x2 greet,reset'])
    assert.deepEqual(summary(await caller.discover({ name: 'tools.*' })), ['tools.plain x1 *'])
    assert.deepEqual(await caller.discover({ type: 'count' }), [])
    let notices = 0
    const unsubscribe = caller.onDiscoveryChange(() => notices++)
    plain.handle('count', function* () {})
    await mesh.advance(1_000)
    assert.deepEqual((await caller.discover({ type: 'count' }))[0]?.operations[0], { type: 'count', kind: 'stream' })
    unsubscribe()
    await first.close()
    assert.deepEqual(summary(await caller.discover({ tag: 'demo' })), ['greeter x1 greet,reset'])
    await mesh.advance(1_000)
    assert.equal(notices, 1)
    await assert.rejects(caller.discover({ tags: 'demo' } as never), { code: 'ERR_CONFIG', details: { key: 'tags' } })
  })

  it('gets large contracts over a slow link', async () => {
    await using mesh = await createMesh({ nodes: 2, bandwidth: 32_000, latency: [300, 300] })
    const input = z.enum(Array.from({ length: 4_000 }, () => crypto.randomUUID()))
    for (const name of ['a', 'b', 'c'])
      await mesh.nodes[0]!.agent(defineAgent({ name, requests: { pick: { input } } }), { handle: { pick: () => {} } })
    await mesh.advance(5_000)
    const caller = await mesh.nodes[1]!.agent('caller')
    assert.deepEqual(summary(await caller.discover()), ['a x1 pick', 'b x1 pick', 'c x1 pick'])
  })

  it('answers from the cache, names a silent node and recovers', async () => {
    await using mesh = await createMesh({ nodes: 2, seed: 2 })
    const node = mesh.nodes[1]!
    await mesh.nodes[0]!.agent(greeter, { handle })
    await node.discover()
    mesh.partition([0], [1])
    assert.equal((await node.discover()).length, 1)
    const silent = { code: 'ERR_TIMEOUT', details: { peers: [String(mesh.nodes[0]!.peerId)] } }
    await assert.rejects(node.discover({ tag: 'demo' }, { timeout: 10 }), silent)
    await assert.rejects(node.discover({ tag: 'demo' }), silent)
    mesh.heal()
    await mesh.advance(30_000)
    assert.equal((await node.discover({ tag: 'demo' })).length, 1)
  })

  it("makes a gateway's list wait for a member that has never answered", async () => {
    await using mesh = await createMesh({ nodes: 2, seed: 2 })
    await mesh.nodes[0]!.agent(greeter, { handle })
    await mesh.advance(1_000)
    mesh.pause(0)
    await assert.rejects(mesh.nodes[1]!.discover(lastKnown({}), { timeout: 1_000 }), { code: 'ERR_TIMEOUT' })
    const listing = mesh.nodes[1]!.discover(lastKnown({}))
    await mesh.advance(1_000)
    mesh.resume(0)
    assert.deepEqual(summary(await listing), ['greeter x1 greet,reset'])
  })

  it('fails if a lookup outside a partial view times out', async () => {
    const limits = { members: 2, fullMesh: 2 }
    await using mesh = await createMesh({ nodes: Array.from({ length: 6 }, () => ({ limits })) })
    const { find } = ProviderLookup.prototype
    ProviderLookup.prototype.find = async function* () {
      yield* []
      throw new MeshError('ERR_TIMEOUT', 'No peer answered.')
    }
    try {
      for (const query of [{ tag: 'demo' }, { name: 'greeter' }])
        await assert.rejects(mesh.nodes[0]!.discover(query), { code: 'ERR_TIMEOUT', message: /outside/ })
    } finally {
      ProviderLookup.prototype.find = find
    }
  })

  it('refuses a query that a lookup outside a partial view cannot complete [slow]', async () => {
    const limits = { members: 8, fullMesh: 4 }
    await using mesh = await createMesh({ nodes: Array.from({ length: 24 }, () => ({ limits })), ready: false })
    await mesh.advance(10_000)
    for (const node of mesh.nodes.slice(1)) await node.agent(greeter, { handle })
    for (const query of [{ tag: 'demo' }, { name: 'greeter' }])
      await assert.rejects(mesh.nodes[0]!.discover(query), { code: 'ERR_LIMIT', message: /limits\.members/ })
    assert.equal((await mesh.nodes[0]!.discover(lastKnown({ name: 'greeter' }))).length, 1)
  })

  it('fails on a node that is cut off from the hosts outside its view [slow]', async () => {
    const limits = { members: 8, fullMesh: 4 }
    await using mesh = await createMesh({ nodes: Array.from({ length: 24 }, () => ({ limits })), ready: false })
    await mesh.advance(10_000)
    const { peerId } = mesh.nodes[0]!
    const host = mesh.nodes.findLast(
      (node) => !mesh.nodes[0]!.peers().some((peer) => peer.peerId === String(node.peerId))
    )!
    assert.notEqual(host.peerId, peerId)
    await host.agent(greeter, { handle })
    mesh.partition([0], [...mesh.nodes.keys()].slice(1))
    await assert.rejects(mesh.nodes[0]!.discover({ name: 'greeter' }), { code: 'ERR_TIMEOUT' })
  })

  it("shows only what the host's current rules allow the caller", async () => {
    const authority = [
      { effect: 'allow', action: 'host', from: '*', to: '*' },
      { effect: 'allow', action: 'request', from: 'friend', to: 'greeter', type: 'greet' }
    ] as const
    await using mesh = await createMesh({ nodes: [{ authority }, {}], seed: 3 })
    await mesh.nodes[0]!.agent(greeter, { handle })
    const friend = await mesh.nodes[1]!.agent('friend')
    assert.deepEqual(summary(await friend.discover()), ['greeter x1 greet'])
    assert.deepEqual(await friend.discover({ type: 'reset' }), [])
    for (const node of mesh.nodes) assert.deepEqual(await (await node.agent('stranger')).discover(), [])
    assert.deepEqual(await mesh.nodes[1]!.discover(), [])
    mesh.nodes[0]!.authority.use([authority[0]])
    await mesh.advance(1_000)
    assert.deepEqual(await friend.discover(), [])
  })

  for (const seed of [1, 2, 3]) {
    it(`finds agents outside a partial view (seed ${seed})`, async () => {
      const limits = { members: 2, fullMesh: 2 }
      await using mesh = await createMesh({ nodes: Array.from({ length: 6 }, () => ({ limits })), seed })
      await mesh.nodes[5]!.agent(greeter, { handle })
      const blind = mesh.nodes.find((node) => node.agents('greeter').length === 0)!
      for (const query of [{}, { tag: 'demo' }, { type: 'greet' }, { name: 'greeter' }]) {
        assert.deepEqual(summary(await blind.discover(query)), ['greeter x1 greet,reset'])
      }
    })
  }

  it('fetches a large contract through a real DHT, with the smallest message limit', async function () {
    this.timeout(60_000)
    const limits = { members: 1, fullMesh: 1, messageBytes: 1_024 }
    await using first = await createNode({ limits })
    await using second = await createNode({ limits, bootstrap: first.multiaddrs })
    await second.ready()
    await using third = await createNode({ limits, bootstrap: first.multiaddrs })
    const description = 'é'.repeat(200_000)
    await second.agent(defineAgent({ ...greeter, description }), { handle })
    let found: AgentDescription[] = []
    await until('the contract', async () => (found = await third.discover({ tag: 'demo' })).length > 0)
    assert.equal(found[0]?.description, description)
    assert.deepEqual(found[0]?.operations[0]?.input?.required, ['name'])
  })
})
