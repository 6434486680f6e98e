import assert from 'node:assert/strict'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import type { Client } from '@modelcontextprotocol/client'
import { toNodeHandler } from '@modelcontextprotocol/node'
import { McpServer as McpServerV1 } from '@modelcontextprotocol/sdk/server/mcp.js'
import { SSEServerTransport } from '@modelcontextprotocol/sdk/server/sse.js'
import { createMcpHandler } from '@modelcontextprotocol/server'
import { createNode, type Node } from '../../../src/index.ts'
import { temporaryFolder } from '../../kit/folder.ts'
import { until } from '../../kit/until.ts'
import { fixtureServer } from './fixture-server.ts'
import { FIXTURE, HTTP, INFO, officialProgram, Scope, toolNames, urlOf } from './kit.ts'

const text = (value: string): unknown => [{ type: 'text', text: value }]

describe('a hosted MCP server', () => {
  const shared = new Scope()
  let gateway: Node
  let client: Client
  const hosts = (name: string, count: number): Promise<void> =>
    until(`${count} hosts of ${name}`, () => gateway.agents(name).length === count)
  const state = async () =>
    (await client.callTool({ name: 'test_state', _meta: { traceparent: `00-${'c'.repeat(32)}-${'1'.repeat(16)}-01` } }))
      .structuredContent as { pid: number; cancelled: number; variables: string[]; traceparent: string }

  before(async () => {
    process.env.FIXTURE_SECRET = 'private'
    gateway = await shared.node({ transports: HTTP, mcp: { expose: ['*'] } })
    await shared.node({
      bootstrap: gateway.multiaddrs,
      mcp: { servers: { test: { ...FIXTURE, env: { FIXTURE_GIVEN: '1' } } } }
    })
    client = await shared.client(gateway)
  })
  beforeEach(() => hosts('test', 1))
  after(() => {
    delete process.env.FIXTURE_SECRET
    return shared.disposeAsync()
  })

  it("gets the trace and its own variables, but not the node's", async () => {
    const { variables, traceparent } = await state()
    assert.deepEqual(variables, ['FIXTURE_GIVEN'])
    assert.match(traceparent, /^00-c{32}-/)
  })

  it('answers mesh requests, and refuses values that JSON cannot hold', async () => {
    const caller = await gateway.agent('caller')
    const options = { type: 'simple_text', timeout: 60_000 }
    assert.deepEqual((await caller.request('test', {}, options)).data.content, text('simple'))
    await assert.rejects(caller.request('test', { ids: new Set() }, options), {
      code: 'ERR_UNREPRESENTABLE',
      message: /\$\.ids/
    })
    await assert.rejects(caller.request('test', { vector: Float32Array.of(1) }, options), {
      code: 'ERR_UNREPRESENTABLE',
      message: /\$\.vector/
    })
  })

  it('gets and returns large integers exactly', async () => {
    // The SDK's server would round the integers itself, so this one copies them as text.
    const program = `require('readline').createInterface(process.stdin).on('line', (line) => {
      const { id, method, params } = JSON.parse(line)
      const n = /"n":(\\d+)/.exec(line)?.[1]
      const text = { json: '{"result":' + n + '}', scalar: n, prose: 'done' }[params?.arguments?.text]
      const result = JSON.stringify({
        initialize: { protocolVersion: '2025-11-25', capabilities: { tools: {} }, serverInfo: { name: 'a', version: '1' } },
        'tools/list': { tools: [{ name: 'echo', inputSchema: { type: 'object' } }] },
        'tools/call': { content: [{ type: 'text', text }], structuredContent: { result: 'N' } }
      }[method] ?? {}).replace('"N"', n)
      if (id !== undefined) console.log('{"jsonrpc":"2.0","id":' + id + ',"result":' + result + '}')
    })`
    await using scope = new Scope()
    const ids = { command: process.execPath, args: ['-e', program] }
    await scope.node({ bootstrap: gateway.multiaddrs, mcp: { servers: { ids } } })
    await hosts('ids', 1)
    const call = async (form: string): Promise<string> => {
      const params = `{"name":"ids_echo","arguments":{"n":9007199254740993,"text":"${form}"}}`
      const headers = { 'content-type': 'application/json', accept: 'application/json, text/event-stream' }
      const body = `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":${params}}`
      return (await fetch(urlOf(gateway), { method: 'POST', headers, body })).text()
    }
    for (const form of ['json', 'scalar', 'prose'])
      assert.match(await call(form), /"structuredContent":\{"result":9007199254740993\}/)
  })

  it('passes progress and cancellation through', async () => {
    const controller = new AbortController()
    await assert.rejects(
      client.callTool({ name: 'test_hang' }, { signal: controller.signal, onprogress: () => controller.abort() })
    )
    assert.ok(controller.signal.aborted)
    await until('the cancellation', async () => (await state()).cancelled === 1)
  })

  it('follows a change of its tools without failing a call in flight', async () => {
    const slow = client.callTool({ name: 'test_tool_with_progress' })
    await client.callTool({ name: 'test_trigger_tool_change' })
    await until('the new tool', async () => (await toolNames(client)).includes('test_added1'))
    assert.deepEqual((await slow).content, text('done'))
  })

  it('restarts after a crash, and does not repeat the call', async () => {
    const { pid } = await state()
    assert.match(JSON.stringify(await client.callTool({ name: 'test_crash' })), /ERR_LINK_CLOSED/)
    await hosts('test', 1)
    assert.notEqual((await state()).pid, pid)
  })

  it('repeats an idempotent call on another host, here one that speaks only the 2026 revision [slow]', async () => {
    const { pid } = await state()
    await using scope = new Scope()
    await scope.node({
      bootstrap: gateway.multiaddrs,
      mcp: { servers: { test: { ...FIXTURE, args: [...FIXTURE.args, '--2026-only'] } } }
    })
    await hosts('test', 2)
    await until('the crash', async () => {
      const calls = Array.from({ length: 8 }, () => client.callTool({ name: 'test_crash_if', arguments: { pid } }))
      for (const { content } of await Promise.all(calls)) assert.deepEqual(content, text('alive'))
      return !isRunning(pid)
    })
  })

  it('loses no call when one of two hosts of the reference filesystem server stops [slow]', async () => {
    await using scope = new Scope()
    const folder = scope.use(await temporaryFolder())
    const path = join(folder.path, 'note.txt')
    await writeFile(path, 'hello')
    const files = { command: process.execPath, args: [officialProgram('server-filesystem'), folder.path] }
    const options = { bootstrap: gateway.multiaddrs, mcp: { servers: { files } } }
    const first = await scope.node(options)
    await scope.node(options)
    await hosts('files', 2)
    await client.listTools()
    let calls = 0
    let last = Infinity
    const callers = Array.from({ length: 6 }, async (_, index) => {
      // A move is not idempotent: it fails if it is repeated, or if the one before it was lost.
      const at = (step: number): string => join(folder.path, `${index}-${step}`)
      await writeFile(at(0), '')
      for (let step = 0; calls++ < last; step++) {
        const moved = await client.callTool({
          name: 'files_move_file',
          arguments: { source: at(step), destination: at(step + 1) }
        })
        assert.ok(!moved.isError, JSON.stringify(moved))
        assert.deepEqual(
          (await client.callTool({ name: 'files_read_text_file', arguments: { path } })).content,
          text('hello')
        )
      }
    })
    const stopOne = async (): Promise<void> => {
      await until('some calls', () => calls > 30)
      await first.stop()
      last = calls + 30
    }
    await Promise.all([...callers, stopOne()])
    assert.equal(gateway.agents('files').length, 1)
  })

  it('routes resources and prompts among several servers [slow]', async () => {
    await using scope = new Scope()
    const demo = { command: process.execPath, args: [officialProgram('server-everything'), 'stdio'] }
    await scope.node({ bootstrap: gateway.multiaddrs, mcp: { servers: { demo } } })
    await hosts('demo', 1)
    const listed = (await client.listResources()).resources.find(({ uri }) => uri.startsWith('demo:'))!
    for (const uri of [listed.uri, 'test://template/7/data'])
      assert.equal((await client.readResource({ uri })).contents[0]!.uri, uri)
    await assert.rejects(client.readResource({ uri: 'none://x' }), { code: -32602 })
    assert.equal((await client.getPrompt({ name: 'demo_simple-prompt' })).messages.length, 1)
    const { completion } = await client.complete({
      ref: { type: 'ref/prompt', name: 'test_prompt_with_arguments' },
      argument: { name: 'arg1', value: 'Par' }
    })
    assert.deepEqual(completion.values, ['Paris'])
  })

  it('connects to a URL with headers, and reconnects after an outage [slow]', async () => {
    await using scope = new Scope()
    const handle = toNodeHandler(createMcpHandler(fixtureServer))
    let up = true
    const server = createServer((request, response) => {
      if (up && request.headers['x-key'] === 'k') void handle(request as never, response)
      else response.writeHead(503).end()
    }).listen(0, '127.0.0.1')
    scope.defer(() => server.close().closeAllConnections())
    await once(server, 'listening')
    const remote = { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, headers: { 'x-key': 'k' } }
    await scope.node({ bootstrap: gateway.multiaddrs, mcp: { servers: { remote } } })
    await hosts('remote', 1)
    up = false
    await client.callTool({ name: 'remote_simple_text' }).catch(() => {})
    await hosts('remote', 0)
    up = true
    await hosts('remote', 1)
    assert.deepEqual((await client.callTool({ name: 'remote_simple_text' })).content, text('simple'))
  })

  for (const type of ['sse', undefined] as const) {
    it(`connects to a URL with the older HTTP+SSE transport, with the type ${type}`, async () => {
      await hosts('old', 0)
      await using scope = new Scope()
      const old = new McpServerV1(INFO)
      old.registerTool('age', {}, () => ({ content: [{ type: 'text', text: 'old' }] }))
      let transport: SSEServerTransport
      const server = createServer((request, response) => {
        if (request.headers['x-key'] !== 'k') return void response.writeHead(403).end()
        if (request.method === 'POST' && request.url === '/') return void response.writeHead(405).end()
        if (request.method === 'POST') return void transport.handlePostMessage(request, response)
        transport = new SSEServerTransport('/messages', response)
        void old.connect(transport)
      }).listen(0, '127.0.0.1')
      scope.defer(() => server.close().closeAllConnections())
      await once(server, 'listening')
      const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
      await scope.node({
        bootstrap: gateway.multiaddrs,
        mcp: { servers: { old: { type, url, headers: { 'x-key': 'k' } } } }
      })
      await hosts('old', 1)
      assert.deepEqual((await client.callTool({ name: 'old_age' })).content, text('old'))
    })
  }

  it('fails the start if its command does not exist', async () => {
    const servers = { a: { command: join(import.meta.dirname, 'missing') } }
    await assert.rejects(createNode({ mcp: { servers } }), {
      code: 'ERR_CONFIG',
      details: { key: 'mcp.servers.a.command' }
    })
  })

  it('backs off and reports the output of a server that keeps exiting', async () => {
    await using node = await createNode({ mcp: { servers: { a: { command: 'sh', args: ['-c', 'echo no key >&2'] } } } })
    const delays: number[] = []
    for await (const event of node.events()) {
      if (event.kind !== 'mcp-server-down') continue
      assert.match(event.message, /no key/)
      if (delays.push(event.retryIn) === 3) break
    }
    assert.ok(delays[2]! >= 2 * delays[0]!, String(delays))
  })

  it('ends with its node', async () => {
    const { pid } = await state()
    await shared.disposeAsync()
    await until('the exit', () => !isRunning(pid))
  })
})

function isRunning(pid: number): boolean {
  try {
    return process.kill(pid, 0)
  } catch {
    return false
  }
}
