import assert from 'node:assert/strict'
import type { StreamableHTTPClientTransport } from '@modelcontextprotocol/client'
import { z } from 'zod'
import type { McpSessionOptions, Node } from '../../../../src/index.ts'
import { until } from '../../../kit/until.ts'
import { throughMesh } from '../differential/routes.ts'
import { WireClient } from '../differential/wire-client.ts'
import { Scope } from '../kit.ts'
import { connect, eventsOf, GATEWAY, STATEFUL, type User } from './kit.ts'

describe("a hosted MCP server with sessions: 'per-client' [slow]", () => {
  let scope: Scope
  let seed: Node
  const transportOf = ({ client }: User) => client.transport as StreamableHTTPClientTransport

  async function startHost(options: McpSessionOptions = {}, name = 's'): Promise<Node> {
    const servers = { [name]: { ...STATEFUL, sessions: 'per-client' as const, ...options } }
    const host = await scope.node({ bootstrap: seed.multiaddrs, mcp: { servers } })
    await until('the host', () => seed.agents(name).some(({ peer }) => peer === String(host.peerId)))
    return host
  }

  async function startGateway(): Promise<Node> {
    const gateway = await scope.node({ ...GATEWAY, bootstrap: seed.multiaddrs })
    await until('the pool', () => gateway.agents('s').length === seed.agents('s').length)
    return gateway
  }

  beforeEach(async () => {
    scope = new Scope()
    seed = await scope.node(GATEWAY)
  })
  afterEach(() => scope.disposeAsync())

  it('keeps the calls, lists and tasks of each client apart, while gateways are replaced', async () => {
    await Promise.all([startHost(), startHost()])
    const gateways = [await startGateway(), await startGateway()]
    const users = [
      await connect(scope, gateways, 'ada'),
      await connect(scope, gateways, 'ada'),
      await connect(scope, gateways, 'ada', true, 'chosen')
    ]
    for (const [index, user] of users.entries()) {
      assert.equal((await user.client.listResources()).resources[0]!.uri, 'value://null')
      await user.call('set', { value: index })
    }
    for (const replaced of [0, 1]) {
      const old = gateways[replaced]!
      gateways[replaced] = await startGateway()
      await old.stop()
      for (const [index, { client, call }] of users.entries()) {
        assert.deepEqual([(await call('state')).value, (await call('state')).value], [index, index])
        const { resources } = await client.request({ method: 'resources/list' }, z.any())
        assert.equal(resources[0].uri, `value://${index}`)
      }
    }
    const { client } = users[1]!
    gateways.pop()
    const { task } = await client.request({ method: 'tools/call', params: { name: 's_state', task: {} } }, z.any())
    const result = await client.request({ method: 'tasks/result', params: { taskId: task.taskId } }, z.any())
    assert.equal(result.structuredContent.value, 1)
  })

  it("ends a session at DELETE, and gives another caller nothing for the client's id", async () => {
    const ended = eventsOf(await startHost(), 'mcp-session-ended')
    const other = await startGateway()
    const ada = await connect(scope, seed, 'ada')
    const id = transportOf(ada).sessionId!
    const { pid } = await ada.call('set', { value: 'secret' })
    const eve = await connect(scope, other, 'eve', false, id)
    assert.equal((await eve.call('state')).value, null)
    await transportOf(eve).terminateSession()
    const twin = await connect(scope, other, 'ada', true, id)
    assert.equal((await twin.call('state')).pid, pid)
    await transportOf(ada).terminateSession()
    await assert.rejects(twin.call('state'), { code: 'ERR_SESSION_EXPIRED' })
    assert.deepEqual(
      ended.map(({ caller, reason }) => `${caller} ${reason}`),
      ['client:eve closed', 'client:ada closed']
    )
  })

  it("leaves room for another caller when one caller's clients fill the host", async () => {
    await startHost({ maxSessions: 2 })
    const codes: unknown[] = []
    for (const name of ['ada', 'ada', 'ada', 'bob', 'bob', 'eve'])
      codes.push((await (await connect(scope, seed, name)).call('state').catch((error) => error)).code)
    assert.deepEqual(codes, [undefined, undefined, 'ERR_OVERLOADED', undefined, 'ERR_OVERLOADED', 'ERR_OVERLOADED'])
  })

  it('reports 2026 clients without an id, and subscribes one with an id in its own session', async () => {
    const problems = eventsOf(await startHost(), 'mcp-relay-problem')
    const [named, one, other] = await Promise.all(['a', '', ''].map((id) => connect(scope, seed, 'ada', true, id)))
    await named!.client.listen({ resourceSubscriptions: ['value://1'] })
    assert.deepEqual([(await named!.call('state')).subscribed, problems], [['value://1'], []])
    await one!.call('set', { value: 1 })
    const { value, subscribed } = await other!.call('state')
    assert.deepEqual([value, subscribed, problems.length], [1, [], 1])
  })

  it('gives each stdio client a session, which ends with its input', async () => {
    const ended = eventsOf(await startHost({}, 'hosted'), 'mcp-session-ended')
    const pids = new Set<unknown>()
    {
      await using clients = new Scope()
      for (const revision of ['2025-11-25', '2026-07-28'] as const) {
        const options = { revision, capabilities: {}, logLevel: 'error' }
        const client = clients.use(new WireClient(throughMesh(clients, seed, 'stdio'), options))
        await client.connect()
        const { response } = await client.exchange('tools/call', { name: 'hosted_state' })
        pids.add(response.result.structuredContent.pid)
      }
    }
    assert.deepEqual([pids.size, ended.map(({ reason }) => reason)], [2, ['closed', 'closed']])
  })
})
