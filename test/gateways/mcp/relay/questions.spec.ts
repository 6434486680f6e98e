import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { StdioSession } from '../../../../src/gateways/mcp/serve/stdio-session.ts'
import { GatewayTasks } from '../../../../src/gateways/mcp/tasks/gateway-tasks.ts'
import type { Node } from '../../../../src/index.ts'
import { systemClock } from '../../../../src/system/clock.ts'
import { until } from '../../../kit/until.ts'
import { Scope } from '../kit.ts'
import { connect, eventsOf, GATEWAY, STATEFUL, type User } from './kit.ts'

describe('a shared session of a hosted MCP server [slow]', () => {
  let scope: Scope
  let gateway: Node
  let host: Node
  let ada: User
  let bob: User
  const startHost = (): Promise<Node> =>
    scope.node({ bootstrap: gateway.multiaddrs, mcp: { servers: { s: STATEFUL } } })
  const waiting = (count: number): Promise<void> =>
    until(`${count} waiting calls`, async () => (await ada.call('state')).waiting === count)

  beforeEach(async () => {
    scope = new Scope()
    gateway = await scope.node(GATEWAY)
    host = await startHost()
    await until('the host', () => gateway.agents('s').length === 1)
    ada = await connect(scope, gateway, 'ada')
    bob = await connect(scope, gateway, 'bob', true)
  })
  afterEach(() => scope.disposeAsync())

  it('warns once that callers share it, and does not offer roots to the server', async () => {
    const warnings = eventsOf(host, 'mcp-session-shared')
    await ada.call('set', { value: 'a' })
    await bob.call('state')
    const { value, firstRoots } = await bob.call('state')
    assert.deepEqual([value, firstRoots], ['a', null])
    assert.deepEqual(
      warnings.map(({ callers }) => callers),
      [['client:ada', 'client:bob']]
    )
  })

  it('takes the answer to a question at any gateway, and refuses it for an agent', async () => {
    const second = await scope.node({ ...GATEWAY, bootstrap: gateway.multiaddrs })
    await until('the host', () => second.agents('s').length === 1)
    for (const modern of [false, true]) {
      const eve = await connect(scope, [gateway, second], 'eve', modern)
      for (const message of ['a', 'b']) assert.deepEqual(await eve.call('ask', { message }), { by: 'eve', to: message })
    }
    const { data } = await (await second.agent('plain')).request(
      's',
      { message: 'c' },
      { type: 'ask', timeout: 60_000 }
    )
    assert.deepEqual(data.structuredContent, { refused: -32601 })
  })

  it("holds a question until another client's call has ended", async () => {
    const slow = ada.call('wait', { name: 'slow' })
    await waiting(1)
    const answered = bob.call('ask', { message: 'for bob' })
    await until('the question', async () => (await ada.call('state')).questions === 1)
    assert.deepEqual(bob.asked, [])
    await ada.call('open', { name: 'slow' })
    assert.deepEqual(await Promise.all([slow, answered]), [{}, { by: 'bob', to: 'for bob' }])
    assert.deepEqual(ada.asked, [])
  })

  it('refuses simultaneous questions of two clients, and then lets them take turns', async () => {
    const problems = eventsOf(host, 'mcp-relay-problem')
    const both = (name?: string) =>
      Promise.all([ada.call('ask', { message: 'ada', name }), bob.call('ask', { message: 'bob', name })])
    const first = both('both')
    await waiting(2)
    await ada.call('open', { name: 'both' })
    assert.deepEqual(await first, [{ refused: -32603 }, { refused: -32603 }])
    assert.equal(problems.length, 2)
    await both()
    assert.deepEqual([ada.asked, bob.asked], [['ada'], ['bob']])
  })

  it('asks a 2026 client a second question that arrived while it answered the first', async () => {
    bob.beforeAnswer = () => bob.call('open', { name: 'second' })
    assert.deepEqual((await bob.call('twice')).both, [
      { by: 'bob', to: 'first' },
      { by: 'bob', to: 'second' }
    ])
  })

  it('answers more simultaneous questions than a handler has slots', async () => {
    const messages = Array.from({ length: 280 }, (_, index) => String(index))
    ada.beforeAnswer = () => until('all questions', () => ada.asked.length >= 256)
    const answers = await Promise.all(messages.map((message) => ada.call('ask', { message })))
    assert.deepEqual(
      answers.map(({ to }) => to),
      messages
    )
  })

  it("finishes a stdio client's call while that client's node drains", async () => {
    const node = await scope.node({ bootstrap: gateway.multiaddrs })
    await until('the host', () => node.agents('s').length === 1)
    const settings = { clock: systemClock, maxBytes: 2 ** 20, limit: node.config.limits }
    const tasks = new GatewayTasks({ ...settings, storage: 'local', jobs: () => node.jobs as never })
    await using session = new StdioSession(await node.agent('cli'), ['s'], { ...settings, tasks })
    const params = { name: 's_wait', arguments: { name: 'drain' } }
    await session.receive(JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'tools/call', params }))
    await waiting(1)
    const stopped = node.stop({ timeout: 120_000 })
    await sleep(500)
    await ada.call('open', { name: 'drain' })
    const { value } = await session.output[Symbol.asyncIterator]().next()
    assert.deepEqual(JSON.parse(value).result, { content: [], structuredContent: {} })
    await stopped
  })

  it("filters logs by the client's level, and keeps them from other callers", async () => {
    const logs: unknown[] = []
    const output = eventsOf(host, 'mcp-server-output')
    ada.client.setNotificationHandler(
      'notifications/message',
      ({ params }) => void logs.push(`${params.level} ${params.data}`)
    )
    await ada.client.setLoggingLevel('warning')
    await ada.call('log')
    await ada.call('release')
    await until('the late message', () => logs.length === 2)
    await bob.call('log')
    await bob.call('release')
    await until('the message in the log', () => output.length > 0)
    assert.deepEqual(logs, ['error during', 'error between'])
  })

  it('shares a subscription, and renews it on another host', async () => {
    const uri = 'value://1'
    const updates = [ada, bob].map(({ client }) => {
      const uris: string[] = []
      client.setNotificationHandler('notifications/resources/updated', ({ params }) => void uris.push(params.uri))
      return uris
    })
    const received = (count: number) => until(`${count} updates`, () => updates.every(({ length }) => length === count))
    await ada.client.subscribeResource({ uri })
    const listening = await bob.client.listen({ resourceSubscriptions: [uri] })
    await ada.call('touch', { uri })
    await received(1)
    await startHost()
    await host.stop()
    await received(2)
    await ada.client.unsubscribeResource({ uri })
    await ada.call('touch', { uri })
    await until("bob's update", () => updates[1]!.length === 3)
    await listening.close()
    await until('the end', async () => (await ada.call('state')).subscribed.length === 0)
    assert.equal(updates[0]!.length, 2)
  })
})
