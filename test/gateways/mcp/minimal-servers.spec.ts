import assert from 'node:assert/strict'
import type { ServerResponse } from 'node:http'
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client'
import { Pinger } from '../../../src/gateways/mcp/host/pinger.ts'
import { until } from '../../kit/until.ts'
import { HTTP, INFO, Scope, toolNames, urlOf } from './kit.ts'
import { type ScriptedRequest, ScriptedServer } from './scripted-server.ts'

const refuse = (response: ServerResponse, id: number | null): unknown =>
  response
    .setHeader('content-type', 'application/json')
    .end(JSON.stringify({ jsonrpc: '2.0', id, error: { code: -32601, message: 'Method not found' } }))

const REFUSALS: Record<string, (request: ScriptedRequest) => unknown> = {
  'an empty 202': ({ response }) => response.writeHead(202).end(),
  'a 500': ({ response }) => response.writeHead(500).end(),
  'an error without an id': ({ response }) => refuse(response, null),
  'a closed connection': ({ response }) => response.destroy()
}

describe('a minimal MCP server', () => {
  for (const [name, refusal] of Object.entries(REFUSALS)) {
    it(`is hosted although unknown methods get ${name}`, async () => {
      await using scope = new Scope()
      const server = scope.use(new ScriptedServer())
      server.on = { 'server/discover': refusal, ping: refusal }
      const node = await scope.node({ mcp: { servers: { small: await server.listen() } } })
      await until('the server', () => node.agents('small').length > 0)
      const caller = await node.agent('caller')
      assert.equal((await caller.request('small', {}, { type: 'work' })).data.content[0].text, 'work')
    })
  }

  it('is checked with a list if it never answers a ping', async () => {
    await using scope = new Scope()
    const server = scope.use(new ScriptedServer())
    const client = scope.adopt(new Client(INFO), (each) => each.close())
    await client.connect(new StreamableHTTPClientTransport(new URL((await server.listen()).url)))
    const pinger = new Pinger(client)
    server.on.ping = () => {}
    await pinger.ping()
    let pings = 0
    server.on.ping = ({ response }) => {
      pings++
      response.writeHead(404).end()
    }
    for (let round = 0; round < 10; round++) await pinger.ping()
    assert.ok(pings < 10, `${pings} pings`)
    server.on['tools/list'] = REFUSALS['a 500']!
    await assert.rejects(pinger.ping(), { status: 500 })
  })

  it('serves its resources although it lacks other lists that it advertises, also at /mcp/', async () => {
    await using scope = new Scope()
    const server = scope.use(new ScriptedServer())
    const missing = ({ response, id }: ScriptedRequest): unknown => refuse(response, id)
    const resources = [{ uri: 'note://a', name: 'a' }]
    server.capabilities = { tools: {}, resources: {} }
    server.on = {
      'tools/list': missing,
      'resources/templates/list': missing,
      'resources/list': ({ reply }) => reply({ resources })
    }
    const node = await scope.node({
      transports: HTTP,
      mcp: { servers: { notes: await server.listen() }, expose: ['*'] }
    })
    await until('the server', () => node.agents('notes').length > 0)
    const client = scope.adopt(new Client(INFO), (each) => each.close())
    await client.connect(new StreamableHTTPClientTransport(new URL(`${urlOf(node)}/`)))
    assert.deepEqual(await toolNames(client), [])
    assert.deepEqual((await client.listResourceTemplates()).resourceTemplates, [])
    assert.deepEqual((await client.listResources()).resources, resources)
  })
})
