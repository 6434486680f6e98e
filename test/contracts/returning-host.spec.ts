import assert from 'node:assert/strict'
import { mock } from 'node:test'
import type { Query } from '../../protocols/discovery/messages.ts'
import { Catalog } from '../../src/contracts/catalog.ts'
import { lastKnown } from '../../src/contracts/last-known.ts'
import type { AgentDescription } from '../../src/index.ts'
import { createMesh } from '../../src/testing/index.ts'

const namesOf = (agents: AgentDescription[]): string[] => agents.map(({ name }) => name)
const answerOf = Catalog.prototype.answer
const handle = { greet: () => 'hello' }

describe('discovery during an outage', () => {
  afterEach(() => mock.restoreAll())

  it('waits for a reconnecting host that could match, also on a node that has joined since', async () => {
    await using mesh = await createMesh({ nodes: new Array(3).fill({ logger: false }), timeout: 200_000 })
    await mesh.nodes[0]!.agent('counter', { handle: { count: () => 1 } })
    await mesh.nodes[1]!.agent('greeter', { handle })
    await mesh.nodes[1]!.agent('client')
    await mesh.advance(3_000)
    mesh.partition([1], [0, 2])
    await mesh.advance(10_000)
    await mesh.restart(2)
    const callers = [mesh.nodes[0]!, mesh.nodes[2]!]
    for (const node of callers) {
      for (const query of [{ name: 'c*' }, { name: 'client' }]) assert.deepEqual(await node.discover(query), [])
      for (const query of [{ name: 'counter' }, { type: 'count' }])
        assert.deepEqual(namesOf(await node.discover(query)), ['counter'])
      await assert.rejects(node.discover(), { code: 'ERR_TIMEOUT', message: new RegExp(`"${mesh.nodes[1]!.name}"`) })
    }
    const waiting = Promise.all(callers.map((node) => node.discover({ type: 'greet' }, { timeout: 30_000 })))
    mesh.heal()
    assert.deepEqual((await mesh.run(waiting)).map(namesOf), [['greeter'], ['greeter']])
  })

  it('does not resolve on a node that is cut off for longer than it waits for its peers', async () => {
    await using mesh = await createMesh({ nodes: new Array(2).fill({ logger: false }), timeout: 200_000 })
    await mesh.nodes[0]!.agent('greeter', { handle })
    await mesh.advance(1_000)
    mesh.partition([0], [1])
    await assert.rejects(mesh.nodes[1]!.discover({}, { timeout: 90_000 }), { code: 'ERR_TIMEOUT' })
  })

  it('leaves out a host that has crashed', async () => {
    await using mesh = await createMesh({ nodes: new Array(2).fill({ logger: false }) })
    await mesh.nodes[1]!.agent('greeter', { handle })
    await mesh.advance(1_000)
    mesh.crash(1)
    assert.deepEqual(await mesh.nodes[0]!.discover(), [])
  })

  it('fails for a live host that does not answer, whereas a gateway keeps its last answer', async () => {
    await using mesh = await createMesh({ nodes: new Array(3).fill({ logger: false }) })
    const [node, host] = [mesh.nodes[0]!, mesh.nodes[1]!]
    await host.agent('greeter', { handle })
    await mesh.nodes[2]!.agent('other', { handle })
    assert.deepEqual(namesOf(await node.discover()), ['greeter', 'other'])
    const answer = mock.method(Catalog.prototype, 'answer', function (this: Catalog, query: Query, peer: string) {
      const agents = answerOf.call(this, query, peer)
      if (namesOf(agents).includes('greeter')) throw new Error('broken')
      return agents
    })
    await host.agent('second', { handle })
    await mesh.advance(1_000)
    await assert.rejects(node.discover(), { code: 'ERR_TIMEOUT', details: { peers: [String(host.peerId)] } })
    assert.deepEqual(namesOf(await node.discover(lastKnown({}))), ['greeter', 'other'])
    assert.deepEqual(namesOf(await node.discover({ name: 'other' })), ['other'])
    const retrying = node.discover()
    await mesh.advance(2_000)
    answer.mock.restore()
    assert.deepEqual(namesOf(await retrying), ['greeter', 'other', 'second'])
  })

  it('asks a host again as soon as it is back', async () => {
    await using mesh = await createMesh({ nodes: [{ logger: false }, { logger: false }] })
    const node = mesh.nodes[1]!
    await mesh.nodes[0]!.agent('greeter', { handle: { greet: () => 'hello' } })
    await mesh.advance(1_000)
    mesh.partition([0], [1])
    await assert.rejects(node.discover({}, { timeout: 6_000 }), { code: 'ERR_TIMEOUT' })
    await mesh.advance(1_000)
    mesh.heal()
    await node.ready({ peers: 1 })
    await mesh.advance(500)
    assert.equal((await node.discover()).length, 1)
  })
})
