import assert from 'node:assert/strict'
import type { Payload } from '../../../protocols/envelope/message/message.ts'
import { merge } from '../../../src/contracts/core/descriptions.ts'
import { type Context, defineAgent, MeshError, type Message, type Node, type NodeEvent } from '../../../src/index.ts'
import { until } from '../../kit/until.ts'
import { eventsOf, messageOf, RpcClient, stateOf } from '../a2a/kit.ts'
import { HTTP, Scope, stdioServer, urlOf } from '../mcp/kit.ts'
import { legacyClient } from '../mcp/tasks/kit.ts'
import { type Gateways, startGateways, textsOf } from './kit.ts'

const clientOf = (node: Node, agent: string): RpcClient => new RpcClient(`${node.endpoints[0]}/a2a/${agent}`, '')
const isKnown = (node: Node, name: string, instances = 1): Promise<void> =>
  until(name, async () => (await node.discover({ name }))[0]?.instances === instances)

describe('tasks during a deployment [slow]', function () {
  this.timeout(120_000)
  const scope = new Scope()
  let gateways: Gateways
  before(async () => void (gateways = await startGateways(scope)))
  after(() => scope.disposeAsync())

  /** Starts two workers. The first run that is not a question hangs after its step, until `stopFirst` stops its node. */
  async function writers(name: string, idempotent: boolean) {
    const paid: string[] = []
    let first: Node | undefined
    for (const node of await Promise.all([gateways.join(), gateways.join()])) {
      async function* write({ data }: Message, ctx: Context): AsyncGenerator<unknown> {
        if (data === 'ask') {
          yield 'asked'
          throw new MeshError('ERR_INPUT_REQUIRED', 'About what?')
        }
        yield await ctx.step('plan', () => paid[paid.push('plan') - 1])
        if (first === undefined) {
          yield 'lost'
          await ctx.step('flush', () => {})
          await new Promise(() => void (first = node))
        }
        yield 'text'
      }
      await node.agent(defineAgent({ name, streams: { write: { idempotent } } }), { handle: { write } })
    }
    await isKnown(gateways.replicated, name, 2)
    const stopFirst = async (): Promise<void> => {
      await until('the first run', () => first !== undefined)
      await first!.stop({ drain: false })
    }
    return { paid, stopFirst }
  }

  it('repeats an idempotent A2A turn, and replaces the parts that a subscriber has', async () => {
    const { paid, stopFirst } = await writers('author', true)
    const client = clientOf(gateways.replicated, 'author')
    const { id: taskId } = await client.send('ask')
    const events = eventsOf(await client.post('SendStreamingMessage', messageOf('cats', { taskId })))
    await stopFirst()
    const chunks = (await events).flatMap(({ artifactUpdate: update }) =>
      update ? [`${update.artifact.artifactId.at(-1)}${update.append ? '+' : '='}${update.artifact.parts[0].text}`] : []
    )
    assert.deepEqual(chunks, ['2=plan', '2+lost', '2=plan', '2+text'])
    const task = await client.call('GetTask', { id: taskId })
    assert.deepEqual([stateOf(task), textsOf(task), paid], ['COMPLETED', ['asked', 'plan', 'text'], ['plan']])
    assert.equal(task.history.length, 3)
  })

  it('gives a blocking A2A send only the parts of the last attempt', async () => {
    const { stopFirst } = await writers('poet', true)
    const [task] = await Promise.all([clientOf(gateways.replicated, 'poet').send('cats'), stopFirst()])
    assert.deepEqual([stateOf(task), textsOf(task), task.history.length], ['COMPLETED', ['plan', 'text'], 1])
  })

  for (const idempotent of [true, false]) {
    it(`${idempotent ? 'repeats an idempotent' : 'fails any other'} MCP task`, async () => {
      const { paid, stopFirst } = await writers(`is-${idempotent}`, idempotent)
      const { start, result } = await legacyClient(scope, urlOf(gateways.replicated))
      const [outcome] = await Promise.all([start(`is-${idempotent}_write`).then(result), stopFirst()])
      const lost = { _meta: { 'phoenix-mesh/error': { code: 'ERR_WORKER_LOST' } } }
      assert.partialDeepStrictEqual(outcome, idempotent ? { structuredContent: { result: ['plan', 'text'] } } : lost)
      assert.deepEqual(paid, ['plan'])
    })
  }

  it("repeats a hosted tool's task after the loss of its server, and asks its question under a new key", async () => {
    const servers = { fragile: stdioServer(new URL('./fragile-server.ts', import.meta.url)) }
    const host = await gateways.join({ mcp: { servers } })
    await isKnown(gateways.replicated, 'fragile')
    const { client, start, result } = await legacyClient(scope, urlOf(gateways.replicated))
    const pidOf = async (): Promise<number> =>
      Number(((await client.callTool({ name: 'fragile_pid' })) as Payload).content[0].text)
    const pid = await pidOf()
    const { content } = await result(await start('fragile_ask', { pid }))
    assert.deepEqual(content, [{ type: 'text', text: 'survived' }])
    await host.stop()
  })

  it('treats an operation as idempotent only if all instances do', () => {
    const instance = (idempotent: boolean) => ({
      ...{ name: 'a', tags: [], instances: 1 },
      operations: [{ type: 'work', kind: 'request', ...(idempotent && { idempotent }) } as const]
    })
    assert.equal(merge([instance(true), instance(true)])[0]!.operations[0]!.idempotent, true)
    assert.equal(merge([instance(true), instance(false)])[0]!.operations[0]!.idempotent, false)
  })

  it('warns once for each protocol of local tasks in a mesh with a control plane', async () => {
    const settings = { expose: ['echo'] }
    const alone = await scope.node({ logger: false, transports: HTTP, a2a: settings, mcp: settings })
    const warnings: string[][] = []
    for (const node of [gateways.local, gateways.replicated, alone]) {
      const events = Array.fromAsync<NodeEvent>(node.events())
      await node.agent('echo', { handle: { echo: () => 1 } })
      const { start, result } = await legacyClient(scope, urlOf(node))
      for (const text of ['a', 'b'])
        await Promise.all([clientOf(node, 'echo').send(text), start('echo_echo').then(result)])
      await node.stop({ drain: false })
      warnings.push(
        (await events).flatMap((event) => (event.kind === 'tasks-kept-locally' ? event.protocol : [])).sort()
      )
    }
    assert.deepEqual(warnings, [['a2a', 'mcp'], [], []])
  })
})
