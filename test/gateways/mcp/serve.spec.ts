import assert from 'node:assert/strict'
import { once } from 'node:events'
import { Client as ClientV1 } from '@modelcontextprotocol/sdk/client/index.js'
import { StreamableHTTPClientTransport as TransportV1 } from '@modelcontextprotocol/sdk/client/streamableHttp.js'
import { z } from 'zod'
import { callAgentTool } from '../../../src/gateways/mcp/calls/tool-call.ts'
import { toolsOf } from '../../../src/gateways/mcp/catalog/tool-definitions.ts'
import { createNode, defineAgent, type Node } from '../../../src/index.ts'
import { createMesh } from '../../../src/testing/index.ts'
import { until } from '../../kit/until.ts'
import { HTTP, INFO, MODERN, Scope, toolNames, urlOf } from './kit.ts'

const tree: z.ZodType = z.lazy(() => z.array(tree))
const greeter = defineAgent({
  name: 'greeter',
  requests: {
    greet: { description: 'Say hello', input: z.object({ name: z.string() }), output: z.string() },
    'tree.copy': { input: tree, output: tree }
  },
  streams: { count: { input: z.number(), output: z.number() } }
})
const greet = { name: 'greeter_greet', arguments: { name: 'Ada' } }
const hello = [{ type: 'text', text: 'hello Ada' }]

describe('the mesh as an MCP server', () => {
  const shared = new Scope()
  const hanging: AbortSignal[] = []
  const received: unknown[] = []
  let gateway: Node
  let worker: Node

  before(async () => {
    gateway = await shared.node({ transports: HTTP, mcp: { expose: ['greeter', 'plain', 'late.*'] } })
    worker = await shared.node({ bootstrap: gateway.multiaddrs })
    await worker.ready()
    await worker.agent(greeter, {
      handle: {
        greet: ({ data }) => `hello ${data.name}`,
        'tree.copy': ({ data }) => data,
        count: async function* ({ data }) {
          for (let i = 1; i <= data; i++) yield i
        }
      }
    })
    await worker.agent('hidden', { handle: { read: () => 'secret' } })
    await worker.agent('plain', {
      receive: ({ data }) => void received.push(data),
      handle: {
        values: ({ data }) => ({
          year: data.at.getUTCFullYear(),
          map: new Map([[1n, Uint8Array.of(1)]]),
          no: undefined
        }),
        trace: ({ trace }) => ({ id: trace?.traceparent.split('-')[1] }),
        fail: () => Promise.reject(Object.assign(new Error('out of stock'), { code: 'E_STOCK' })),
        hang: async (_, { signal }) => {
          hanging.push(signal)
          await once(signal, 'abort')
        }
      }
    })
    await until('the agents', async () => (await gateway.discover()).length === 3)
  })
  after(() => shared.disposeAsync())

  for (const [revision, options] of [
    ['2026', MODERN],
    ['2025', {}]
  ] as const) {
    describe(`for a ${revision} client`, () => {
      const structured = (result: unknown): unknown => (revision === '2025' ? { result } : result)

      it('lists and calls exposed tools only', async () => {
        const client = await shared.client(gateway, options)
        const { tools } = await client.listTools()
        const { description, inputSchema } = tools.find(({ name }) => name === greet.name)!
        assert.deepEqual([description, inputSchema.required], ['Say hello', ['name']])
        assert.deepEqual((await client.callTool(greet)).structuredContent, structured('hello Ada'))
        assert.ok(!tools.some(({ name }) => name.startsWith('hidden')))
        await assert.rejects(client.callTool({ name: 'hidden_read' }), { code: -32602 })
      })

      it('reports the parts of a stream as progress and returns them all', async () => {
        const client = await shared.client(gateway, options)
        await client.listTools()
        const seen: unknown[] = []
        const result = await client.callTool(
          { name: 'greeter_count', arguments: { input: 3 } },
          { onprogress: ({ message }) => seen.push(message) }
        )
        assert.deepEqual([seen, result.structuredContent], [['1', '2', '3'], structured([1, 2, 3])])
      })

      it('cancels one call, and not the call of another client with the same request id', async () => {
        hanging.length = 0
        const controllers = [new AbortController(), new AbortController()]
        for (const [index, { signal }] of controllers.entries()) {
          const client = await shared.client(gateway, options)
          client.callTool({ name: 'plain_hang' }, { signal }).catch(() => {})
          await until('the handler', () => hanging.length > index)
        }
        for (const [index, controller] of controllers.entries()) {
          assert.equal(hanging[index]!.aborted, false)
          controller.abort()
          await until('the cancellation', () => hanging[index]!.aborted)
        }
      })

      it('announces tools that come and go', async () => {
        await using scope = new Scope()
        let listed = false
        const onChanged = (_: unknown, tools: { name: string }[] | null): void => {
          listed = tools?.some(({ name }) => name === 'late_one_run') === true
        }
        const client = await scope.client(gateway, { ...options, listChanged: { tools: { debounceMs: 0, onChanged } } })
        await client.callTool(greet)
        const late = await worker.agent('late.one', { handle: { run: () => 1 } })
        await until('the new tool', () => listed)
        await late.close()
        await until('its removal', () => !listed)
      })
    })
  }

  it('serves the version 1 SDK', async () => {
    const client = shared.adopt(new ClientV1(INFO), (each) => each.close())
    await client.connect(new TransportV1(urlOf(gateway)) as never)
    await client.listTools()
    assert.deepEqual((await client.callTool(greet)).content, hello)
    assert.match(JSON.stringify(await client.callTool({ ...greet, arguments: { name: 1 } })), /ERR_VALIDATION.*name/)
  })

  it('carries values, error codes, trace context and messages [fast]', async () => {
    const client = await shared.client(gateway)
    const values = await client.callTool({
      name: 'plain_values',
      arguments: { at: { $date: '2030-01-01T00:00:00.000Z' } }
    })
    assert.deepEqual(values.structuredContent, {
      year: 2030,
      map: { $map: [[{ $bigint: '0x1' }, { $bytes: 'AQ==' }]] }
    })
    const failure = await client.callTool({ name: 'plain_fail' })
    assert.deepEqual(
      [failure.isError, failure._meta?.['phoenix-mesh/error']],
      [true, { code: 'E_STOCK', retryable: false }]
    )
    const id = 'ab'.repeat(16)
    const traced = await client.callTool({
      name: 'plain_trace',
      _meta: { traceparent: `00-${id}-${'1'.repeat(16)}-01` }
    })
    assert.deepEqual(traced.structuredContent, { id })
    await client.callTool({ name: 'plain_message', arguments: { job: 7 } })
    assert.deepEqual(received, [{ job: 7 }])
  })

  it('does not round a large integer', async () => {
    const params = '{"name":"plain_message","arguments":{"id":9007199254740993}}'
    const response = await fetch(urlOf(gateway), {
      method: 'POST',
      headers: { 'content-type': 'application/json', accept: 'application/json, text/event-stream' },
      body: `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":${params}}`
    })
    assert.match(await response.text(), /delivered/)
    assert.deepEqual(received.pop(), { id: 9007199254740993n })
  })

  it('keeps the references of a wrapped schema valid', async () => {
    const { tools } = await (await shared.client(gateway)).listTools()
    assert.match(
      JSON.stringify(tools.find(({ name }) => name === 'greeter_tree_copy')!.inputSchema),
      /"\$ref":"#\/properties\/input/
    )
  })

  it('gives colliding and long names distinct tools', async () => {
    const types = ['a.b', 'a_b', 'x'.repeat(80)]
    await using _ = await gateway.agent('late.two', {
      handle: Object.fromEntries(types.map((type) => [type, () => type]))
    })
    const client = await shared.client(gateway)
    const names = (await toolNames(client)).filter((name) => /^late_two\w{1,56}$/.test(name))
    const results = await Promise.all(names.map(async (name) => (await client.callTool({ name })).structuredContent))
    assert.deepEqual(results.sort(), types)
  })

  it("applies the node's size limit instead of the SDK's, and rejects invalid JSON", async () => {
    const client = await shared.client(gateway)
    assert.deepEqual(
      (await client.callTool({ ...greet, arguments: { name: 'Ada', padding: 'x'.repeat(5e6) } })).content,
      hello
    )
    const response = await fetch(urlOf(gateway), { method: 'POST', body: '{' })
    assert.equal(response.status, 400)
    assert.match(await response.text(), /-32700/)
  })

  it('applies tokens and access rules, and keeps a 2025 session across a restart', async () => {
    await using scope = new Scope()
    const token = 'a-token-for-the-reader'
    const start = async (listen: string): Promise<Node> => {
      const node = await scope.node({
        transports: { http2: { listen, tokens: { reader: token } } },
        mcp: { expose: ['*'] },
        authority: [{ effect: 'allow', action: 'request', from: 'reader', to: 'store', type: 'read' }]
      })
      await node.agent('store', { handle: { read: () => ({ value: 1 }), write: () => 0 } })
      return node
    }
    const node = await start('127.0.0.1:0')
    await assert.rejects(scope.client(node, {}), /401|ERR_UNTRUSTED/)
    const client = await scope.client(node, {}, token)
    assert.deepEqual(await toolNames(client), ['store_read'])
    await assert.rejects(client.callTool({ name: 'store_write' }), { code: -32602 })
    const { host } = urlOf(node)
    await node.stop()
    await start(host)
    assert.deepEqual((await client.callTool({ name: 'store_read' })).structuredContent, { value: 1 })
  })

  it('names the invalid option without printing secrets', async () => {
    for (const [key, mcp] of Object.entries({
      'mcp.expose': { expose: ['a'] },
      'mcp.expose[0]': { expose: ['tool*'] },
      'mcp.servers.a.command': { servers: { a: {} } },
      'mcp.servers.a.url': { servers: { a: { url: 'ftp://127.0.0.1/?key=hunter2' } } },
      'mcp.servers.a.env.KEY': { servers: { a: { command: 'x', env: { KEY: 'hunter2\0' } } } }
    })) {
      await assert.rejects(createNode({ mcp } as never), {
        code: 'ERR_CONFIG',
        details: { key },
        message: /^(?!.*hunter2)/s
      })
    }
  })

  it('waits for a handler that takes ten minutes, and reports progress meanwhile [slow]', async () => {
    await using mesh = await createMesh({ nodes: 2, seed: 1 })
    await mesh.nodes[1]!.agent('slow', { handle: { run: () => mesh.sleep(605_000).then(() => 'done') } })
    const caller = await mesh.nodes[0]!.agent('caller')
    const after = (ms: number, run: () => void): { cancel(): void } => {
      let cancelled = false
      void mesh.sleep(ms).then(() => cancelled || run())
      return { cancel: () => (cancelled = true) }
    }
    let notifications = 0
    const channel = { notify: async () => notifications++ }
    const tool = toolsOf(await mesh.run(caller.discover())).get('slow_run')!
    const call = callAgentTool(caller, tool, { _meta: { progressToken: 1 } }, channel as never, {
      clock: { after },
      maxBytes: 1e6
    })
    assert.deepEqual([(await mesh.run(call, { limit: 700_000 })).structuredContent, notifications], ['done', 40])
  })
})
