import assert from 'node:assert/strict'
import { Client as ClientV1 } from '@modelcontextprotocol/sdk/client/index.js'
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js'
import type { Query } from '../../../protocols/discovery/messages.ts'
import { Catalog } from '../../../src/contracts/catalog.ts'
import type { Node, NodeOptions } from '../../../src/index.ts'
import { until } from '../../kit/until.ts'
import { HTTP, INFO, Scope, toolNames, urlOf } from './kit.ts'
import { ScriptedServer } from './scripted-server.ts'

const inputSchema = { type: 'object' }

function apiTool(_: unknown, index: number): object {
  const field = (name: string) => [name, { type: 'string', description: `The ${name} of record ${index}. `.repeat(6) }]
  const schema = { type: 'object', properties: Object.fromEntries(['id', 'owner', 'state'].map(field)) }
  const description = `Runs operation ${index} of the API. `.repeat(25)
  return { name: `op${index}`, description, inputSchema: schema, outputSchema: schema }
}

async function post(node: Node, method: string, params: object = {}) {
  const headers = { 'content-type': 'application/json', accept: 'application/json, text/event-stream' }
  const body = JSON.stringify({ jsonrpc: '2.0', id: 1, method, params })
  const text = await (await fetch(urlOf(node), { method: 'POST', headers, body })).text()
  return JSON.parse(/^data: (.+)$/m.exec(text)?.[1] ?? text)
}

describe('the lists of a hosted MCP server', () => {
  let scope: Scope
  let server: ScriptedServer

  async function gatewayTo(host: Node, options: NodeOptions = {}): Promise<Node> {
    const gateway = await scope.node({
      ...options,
      bootstrap: host.multiaddrs,
      transports: HTTP,
      mcp: { expose: ['*'] }
    })
    await until('the server', () => gateway.agents('api').length > 0)
    return gateway
  }
  const hostWith = async (options: NodeOptions = {}): Promise<Node> =>
    scope.node({ ...options, mcp: { servers: { api: await server.listen() } } })

  beforeEach(() => {
    scope = new Scope()
    server = scope.use(new ScriptedServer())
  })
  afterEach(() => scope.disposeAsync())

  it('may have 5,000 tools, which any gateway lists, calls and updates [slow]', async () => {
    server.tools = Array.from({ length: 5_000 }, apiTool)
    const host = await hostWith()
    const [one, other] = [await gatewayTo(host), await gatewayTo(host)]
    const first = (await post(one, 'tools/list')).result
    const second = (await post(other, 'tools/list', { cursor: first.nextCursor })).result
    assert.equal(second.nextCursor, undefined)
    const expected = server.tools.map((tool, index) => ({ ...(tool as object), name: `api_op${index}` }))
    assert.deepEqual([...first.tools, ...second.tools], expected)
    assert.equal((await post(one, 'tools/call', { name: 'api_op4999' })).result.content[0].text, 'op4999')
    assert.equal((await post(one, 'tools/list', { cursor: 'wrong' })).error.code, -32602)

    server.tools = [{ name: 'added', inputSchema }, ...server.tools]
    await until('the notification stream', () => server.streams.size > 0)
    server.announceTools()
    await until('the new tool', async () => 'result' in (await post(one, 'tools/call', { name: 'api_added' })))
  })

  it("describe a large server's tools only to callers that may call them", async () => {
    server.tools = Array.from({ length: 400 }, apiTool)
    const authority = [
      { effect: 'allow', action: 'host', from: '*', to: '*' },
      { effect: 'allow', action: 'request', from: 'reader', to: 'api', type: 'op7' }
    ] as const
    const reader = await (await gatewayTo(await hostWith({ authority }))).agent('reader')
    const operations = async (details: string[]) => (await reader.discover({ name: 'api', details }))[0]?.operations
    await until('the summary', async () => (await operations([])) !== undefined)
    assert.equal((await operations([]))![0]!.input, undefined)
    const described = (await operations(['op7', 'op8']))!
    assert.deepEqual(
      described.map(({ type, input }) => [type, input?.type]),
      [['op7', 'object']]
    )
  })

  it('stay available while a host does not answer, although discover() fails', async () => {
    server.tools = Array.from({ length: 400 }, apiTool)
    const host = await hostWith({})
    const gateway = await gatewayTo(host)
    await host.agent('greeter', { handle: { greet: () => 'hello' } })
    const list = async (): Promise<number> => (await post(gateway, 'tools/list', {})).result.tools.length
    await until('the summaries', async () => (await gateway.discover({ name: 'api' })).length === 1)
    const { answer } = Catalog.prototype
    let fails = ({ digests }: Query): boolean => digests !== undefined
    Catalog.prototype.answer = function (query, peer) {
      if (fails(query) && answer.call(this, query, peer).length > 0) throw new Error('broken')
      return answer.call(this, query, peer)
    }
    using _ = { [Symbol.dispose]: () => void (Catalog.prototype.answer = answer) }
    const silent = { code: 'ERR_TIMEOUT', details: { peers: [String(host.peerId)] } }
    await assert.rejects(gateway.discover({ name: 'api', details: ['op7'] }, { timeout: 700 }), silent)

    fails = () => false
    const listed = await list()
    assert.ok(listed >= 400)
    fails = () => true
    await host.agent('second', { handle: { greet: () => 'hello' } })
    await assert.rejects(gateway.discover({}, { timeout: 700 }), silent)
    assert.equal(await list(), listed)
  })

  it('may have any number of pages, exceed a message, or run in a circle [slow]', async () => {
    server.capabilities = { resources: {}, prompts: {} }
    server.on['resources/list'] = ({ params, reply }) => {
      const page = Number(params.cursor ?? 0)
      const resources = [null, { uri: `wiki://${page}`, name: 'page', description: 'x'.repeat(20_000), size: null }]
      Object.assign(resources[1]!, { _meta: { inode: 2 ** 60 } })
      reply({ resources, nextCursor: page < 69 ? String(page + 1) : null })
    }
    server.on['prompts/list'] = ({ params: { cursor = 'a' }, reply }) =>
      reply({ prompts: [{ name: cursor }], nextCursor: cursor === 'a' ? 'b' : 'a' })
    const limits = { messageBytes: 2 ** 20 }
    const client = await scope.client(await gatewayTo(await hostWith({ limits }), { limits }))
    assert.deepEqual(
      (await client.listResources()).resources.map(({ uri }) => uri),
      Array.from({ length: 70 }, (_, page) => `wiki://${page}`)
    )
    assert.deepEqual((await client.listPrompts()).prompts, [{ name: 'api_a' }, { name: 'api_b' }])
  })

  it('lose nothing to a bad tool', async () => {
    const Team = { type: 'object', properties: { teams: { type: 'array', items: { $ref: '#/$defs/Team' } } } }
    const withOutput = (name: string, outputSchema: object) => ({ name, inputSchema, outputSchema })
    const whole = { inputSchema, title: 'T', execution: { taskSupport: 'required' }, _meta: { a: 1 }, unknown: [null] }
    const odd = ['*', '__proto__', 'resources/list', 'x'.repeat(300), 'line\nbreak']
    server.tools = [
      { name: 'whole', ...whole },
      { name: 'whole', inputSchema },
      withOutput('recursive', { $defs: { Team }, $ref: '#/$defs/Team' }),
      withOutput('dangling', { type: 'object', properties: { a: { $ref: '#/missing' } } }),
      withOutput('regex', { type: 'object', properties: { a: { pattern: '(?P<a>x)' } } }),
      withOutput('dialect', { $schema: 'http://json-schema.org/draft-04/schema#', type: 'object' }),
      withOutput('list', { type: 'array' }),
      { name: 'nulls', description: null, outputSchema: null, annotations: { title: null, readOnlyHint: true } },
      { name: 'half', description: 'cut \ud83d', inputSchema: { type: 'object', properties: { any: true } } },
      ...odd.map((name) => ({ name, inputSchema })),
      { description: 'no name' },
      null
    ]
    const host = await hostWith()
    const gateway = await gatewayTo(host)
    const v1 = scope.adopt(new ClientV1(INFO), (client) => client.close())
    await v1.connect(new StreamableHTTPClientTransport(urlOf(gateway)) as never)
    const { tools } = await v1.listTools()
    assert.equal(tools.length, 13)
    assert.equal((await toolNames(await scope.client(gateway))).length, 13)
    assert.deepEqual(
      tools.filter(({ outputSchema }) => outputSchema).map(({ name }) => name),
      ['api_recursive']
    )
    assert.deepEqual(tools[6], { name: 'api_nulls', inputSchema, annotations: { readOnlyHint: true } })
    assert.deepEqual((await post(gateway, 'tools/list')).result.tools[0], { name: 'api_whole', ...whole })
    for (const [index, text] of odd.entries()) {
      assert.deepEqual((await v1.callTool({ name: tools[8 + index]!.name })).content, [{ type: 'text', text }])
    }

    const events = host.events()
    server.tools = [{ title: 'nameless' }, withOutput('late', { type: 'object', $ref: '#/missing' })]
    server.announceTools()
    for await (const event of events) {
      if (event.kind === 'mcp-list-problem' && /"late".*output schema is omitted/.test(event.message)) break
    }
  })
})
