import assert from 'node:assert/strict'
import { z } from 'zod'
import { createNode, type McpSessionOptions, type Node, type NodeOptions } from '../../../../src/index.ts'
import { until } from '../../../kit/until.ts'
import { Scope } from '../kit.ts'
import { connect, eventsOf, GATEWAY, STATEFUL } from './kit.ts'

describe("a hosted MCP server with sessions: 'per-caller' [slow]", () => {
  let scope: Scope
  let gateway: Node
  async function startHost(session: McpSessionOptions = {}, options: NodeOptions = {}): Promise<Node> {
    const servers = { s: { ...STATEFUL, sessions: 'per-caller' as const, ...session } }
    const host = await scope.node({ bootstrap: gateway.multiaddrs, mcp: { servers }, ...options })
    await until('the host', () => gateway.agents('s').some(({ peer }) => peer === String(host.peerId)))
    return host
  }

  beforeEach(async () => {
    scope = new Scope()
    gateway = await scope.node(GATEWAY)
  })
  afterEach(() => scope.disposeAsync())

  it('keeps each caller with its own process, at every gateway and after the pool has grown', async () => {
    await startHost()
    const names = ['ada', 'bob', 'eve']
    const pids: number[] = []
    for (const name of names) pids.push((await (await connect(scope, gateway, name)).call('set', { value: name })).pid)
    assert.equal(new Set(pids).size, 3)
    await Promise.all([startHost(), startHost()])
    const second = await scope.node({ ...GATEWAY, bootstrap: gateway.multiaddrs })
    await until('the pool', () => second.agents('s').length === 3)
    for (const [index, name] of names.entries()) {
      const user = await connect(scope, [second, gateway], name, true)
      for (const { pid, value, firstRoots } of await Promise.all(
        Array.from({ length: 12 }, () => user.call('state'))
      )) {
        assert.deepEqual([pid, value, firstRoots], [pids[index], name, null])
      }
      assert.equal((await user.client.listResources()).resources[0]!.uri, `value://${name}`)
    }
  })

  it("runs a task in its caller's session, also if tasks are replicated", async () => {
    await Promise.all([startHost(), startHost()])
    const mcp = { ...GATEWAY.mcp, tasks: 'replicated' } as const
    const second = await scope.node({ ...GATEWAY, mcp, bootstrap: gateway.multiaddrs })
    await until('the pool', () => second.agents('s').length === 2)
    for (const node of [gateway, second]) {
      const { client, call } = await connect(scope, node, 'ada')
      const { pid } = await call('state')
      const request = (method: string, params: Record<string, unknown>) => client.request({ method, params }, z.any())
      for (let round = 0; round < 6; round++) {
        const { task } = await request('tools/call', { name: 's_state', task: {} })
        assert.equal((await request('tasks/result', { taskId: task.taskId })).structuredContent.pid, pid)
      }
    }
  })

  it('asks two callers at once, and takes their roots if they are trusted', async () => {
    await startHost({ trustRoots: true })
    const users = [await connect(scope, gateway, 'ada'), await connect(scope, gateway, 'bob', true)]
    for (const user of users)
      user.beforeAnswer = () => until('both', () => users.every(({ asked }) => asked.length > 0))
    const answers = await Promise.all(users.map((user, index) => user.call('ask', { message: String(index) })))
    assert.deepEqual(answers, [
      { by: 'ada', to: '0' },
      { by: 'bob', to: '1' }
    ])
    assert.deepEqual((await users[1]!.call('state')).firstRoots, [{ uri: 'file:///bob' }])
  })

  it('fills the pool before it refuses a caller, and moves a caller whose host has stopped', async () => {
    const hosts = await Promise.all([startHost({ maxSessions: 1 }), startHost({ maxSessions: 1 })])
    const [ada, bob, eve] = await Promise.all(['ada', 'bob', 'eve'].map((name) => connect(scope, gateway, name)))
    for (const user of [ada!, bob!]) assert.equal((await user.call('set', { value: 1 })).value, 1)
    await assert.rejects(eve!.call('state'), { code: 'ERR_OVERLOADED', retryable: true })
    const { pid } = await ada!.call('state')
    await startHost()
    await Promise.all(hosts.map((host) => host.stop()))
    assert.throws(() => process.kill(pid, 0))
    assert.equal((await ada!.call('state')).value, null)
  })

  it('ends an idle session, and replaces a lost one without affecting other callers', async () => {
    const ended = eventsOf(await startHost({ sessionIdleTimeout: '50ms' }), 'mcp-session-ended')
    const [ada, bob] = [await connect(scope, gateway, 'ada'), await connect(scope, gateway, 'bob')]
    await bob.client.subscribeResource({ uri: 'value://1' })
    await bob.call('set', { value: 'kept' })
    await ada.call('set', { value: 'gone' })
    await until('the idle session', () => ended.length > 0)
    await assert.rejects(ada.call('crash'), { code: 'ERR_LINK_CLOSED' })
    assert.deepEqual([(await ada.call('state')).value, (await bob.call('state')).value], [null, 'kept'])
    assert.deepEqual(
      ended.slice(0, 2).map(({ caller, reason }) => `${caller} ${reason}`),
      ['client:ada idle', 'client:ada lost']
    )
  })

  it('does not give a session to a node that only claims the name', async () => {
    const other = await scope.node({ ...GATEWAY, bootstrap: gateway.multiaddrs })
    const authority = [
      { effect: 'allow', action: 'host', from: gateway.peerId, to: 'ada' },
      { effect: 'allow', action: 'host', from: '*', to: 's' },
      { effect: 'allow', action: 'request', from: '*', to: 's' }
    ] as const
    await startHost({ clientCapabilities: [] }, { authority })
    await until('the host', () => other.agents('s').length === 1)
    await (await connect(scope, gateway, 'ada')).call('set', { value: 'secret' })
    const { value, declared } = await (await connect(scope, other, 'ada')).call('state')
    assert.deepEqual([value, declared], [null, []])
  })

  it('is required for the keys that concern it', async () => {
    const servers = { s: { ...STATEFUL, maxSessions: 2 } }
    await assert.rejects(createNode({ mcp: { servers } }), { code: 'ERR_CONFIG', message: /per-caller/ })
  })
})
