import assert from 'node:assert/strict'
import { once } from 'node:events'
import { Agent as HttpAgent, request } from 'node:http'
import type { Agent } from '../../src/agent/agent.ts'
import { FairMap } from '../../src/base/core/collections/bounded-map.ts'
import { StepLog } from '../../src/gateways/a2a/tasks/step-log.ts'
import { MemoryTasks } from '../../src/gateways/mcp/tasks/memory-store.ts'
import type { TaskCall } from '../../src/gateways/mcp/tasks/store.ts'
import { systemClock } from '../../src/system/clock.ts'
import { RpcClient, stateOf, TOKENS } from '../gateways/a2a/kit.ts'
import { plainNode } from '../kit/plain-http.ts'
import { until } from '../kit/until.ts'

const range = (count: number): number[] => Array.from({ length: count }, (_, n) => n)
const forever = (): Promise<never> => new Promise(() => {})
const bearer = (token: string) => ({ authorization: `Bearer ${token}` })

describe("a heavy caller of a gateway's budgets", () => {
  /** A task's data is its number of parts, or null if it never ends. */
  function mcpTasks(maxBytes: number) {
    const tasks = new MemoryTasks(systemClock, maxBytes)
    const sender = {
      async *stream(_: unknown, parts: number | null) {
        for (const _ of range(parts ?? (await forever()))) yield { data: 'token', source: 'phoenix://peer/tool' }
      }
    } as unknown as Agent
    const callerOf = (name: string) => {
      const store = tasks.storeOf(name, () => sender)
      const start = (data: number | null) => store.start({ data, record: { kind: 'stream', ttl: 60_000 } } as TaskCall)
      const run = async (parts: number): Promise<string> => {
        const id = await start(parts)
        for (let task = await store.get(id); task?.state === 'working'; task = await store.get(id))
          await store.changed(task, new AbortController().signal)
        return id
      }
      return { start, run, stateOf: async (id: string) => (await store.get(id))?.state }
    }
    return { heavy: callerOf('heavy'), light: callerOf('light'), [Symbol.dispose]: () => tasks.stop() }
  }

  for (const [budget, maxBytes] of Object.entries({ number: 2 ** 24, size: 4_096 })) {
    it(`neither evicts nor blocks MCP tasks when its running ones reach the limit of ${budget}`, async () => {
      using tasks = mcpTasks(maxBytes)
      const { heavy, light } = tasks
      const ids = [await light.run(1), await light.run(1)]
      await assert.rejects(Promise.all(range(1_000).map(() => heavy.start(null))), { code: 'ERR_LIMIT' })
      for (const _ of range(10)) ids.push(await light.run(1))
      for (const id of ids) assert.equal(await light.stateOf(id), 'completed')
    })
  }

  it('gets an MCP result of many small parts', async () => {
    using tasks = mcpTasks(4_096)
    assert.equal(await tasks.heavy.stateOf(await tasks.heavy.run(400)), 'completed')
  })

  it('neither evicts nor blocks A2A tasks', async () => {
    await using gateway = await plainNode({ tokens: TOKENS }, { a2a: { expose: ['desk'], maxTasks: 16 } })
    await gateway.node.agent('desk', { handle: { work: ({ data }) => (data === 'hold' ? forever() : 'done') } })
    const [heavy, light] = Object.values(TOKENS).map((token) => new RpcClient(`${gateway.url}/a2a/desk`, token))
    const tasks = [await light!.send('a')]
    const hold = () => heavy!.send('hold', {}, { returnImmediately: true })
    for (const _ of range(15)) assert.equal(stateOf(await hold()), 'WORKING')
    assert.match((await hold()).error.message, /a2a\.maxTasks/)
    tasks.push(await light!.send('b'))
    for (const { id } of tasks) assert.equal(stateOf(await light!.call('GetTask', { id })), 'COMPLETED')
  })

  it('does not fail its own A2A task with progress, but with output that is too large', async () => {
    await using gateway = await plainNode({}, { a2a: { expose: ['desk'] }, limits: { messageBytes: 4_096 } })
    async function* work({ data }: { data: unknown }) {
      for (const n of range(300)) {
        const parts = [{ text: `step ${n}` }]
        yield { a2aEvent: { statusUpdate: { status: { state: 'TASK_STATE_WORKING', message: { parts } } } } }
        yield { a2aEvent: { artifactUpdate: { artifact: { artifactId: 'draft', parts }, append: data === 'append' } } }
      }
    }
    await gateway.node.agent('desk', { handle: { work } })
    const client = new RpcClient(`${gateway.url}/a2a/desk`, '')
    const task = await client.send('replace')
    const ids = task.history.map(({ messageId }: { messageId: string }) => messageId)
    assert.equal(stateOf(task), 'COMPLETED')
    assert.deepEqual(task.artifacts[0].parts, [{ text: 'step 299' }])
    assert.deepEqual([task.history[0].parts[0].text, task.history.at(-1).parts[0].text], ['replace', 'step 299'])
    assert.ok(ids.length < 100 && new Set(ids).size === ids.length)
    assert.equal(stateOf(await client.send('append')), 'FAILED')
  })

  it('loses its A2A stream if it is too far behind, and other readers continue', async () => {
    const log = new StepLog()
    const { signal } = new AbortController()
    const slow = log.reader()
    log.push({})
    log.trim()
    log.push({})
    const quick = log.reader()
    log.trim()
    log.push({ endsResponse: true })
    assert.deepEqual(await Array.fromAsync(slow(signal)), [{}])
    log.close()
    assert.deepEqual(await Array.fromAsync(quick(signal)), [{ endsResponse: true }])
  })

  for (const [budget, held, connections] of [
    ['connections', 8, 8],
    ['buffered bodies', 16, 1_000]
  ] as const) {
    it(`is refused alone when it fills the listener's ${budget}`, async () => {
      await using gateway = await plainNode({ tokens: TOKENS, connections }, { limits: { messageBytes: 4_096 } })
      const gate = Promise.withResolvers<void>()
      let running = 0
      const work = ({ data }: { data: unknown }) => {
        if (data === 'light') return 1
        running++
        return gate.promise.then(() => 1)
      }
      await gateway.node.agent('desk', { handle: { work } })
      const post = async (token: string, data: string): Promise<number> => {
        const headers = { ...bearer(token), 'content-type': 'application/json' }
        const options = { method: 'POST', headers, agent: new HttpAgent() }
        const [response] = await once(
          request(`${gateway.url}/agents/desk/requests/work`, options).end(`"${data}"`),
          'response'
        )
        await once(response.resume(), 'end')
        return response.statusCode
      }
      const heavy = () => post(TOKENS.alice, 'x'.repeat(4_090))
      const calls = range(held).map(heavy)
      await until('the calls', () => running === held)
      assert.equal(await heavy(), 503)
      assert.equal(await post(TOKENS.bob, 'light'), 200)
      gate.resolve()
      assert.deepEqual(new Set(await Promise.all(calls)), new Set([200]))
      await until('room again', async () => (await heavy().catch(() => 0)) === 200)
    })
  }

  it('evicts only its own entries from a table of conversations or proxy agents', () => {
    const table = new FairMap<number, string>(4, (owner) => owner)
    for (const n of range(10)) table.set(n, n === 0 ? 'light' : 'heavy')
    table.set(7, 'heavy').set(10, 'heavy')
    assert.deepEqual([...table.keys()], [0, 9, 7, 10])
  })
})
