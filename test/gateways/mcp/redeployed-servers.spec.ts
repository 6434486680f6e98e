import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { json } from 'node:stream/consumers'
import type { Client } from '@modelcontextprotocol/client'
import type { Node } from '../../../src/index.ts'
import { until } from '../../kit/until.ts'
import { HTTP, Scope, toolNames } from './kit.ts'

for (const modern of [false, true]) {
  describe(`a redeployed ${modern ? 2026 : 2025} MCP server without sessions [slow]`, function () {
    this.timeout(90_000)
    let scope: Scope
    let node: Node
    let client: Client
    let release: { tools: string[]; resources: string[]; prompts?: string[] }
    let lists: number
    let notified: string[]

    function resultOf(method: string, name: string): object | undefined {
      const capabilities = Object.fromEntries(Object.keys(release).map((list) => [list, {}]))
      const serverInfo = { name: 's', version: '1' }
      if (method === 'tools/list') lists++
      return {
        'server/discover': modern ? { supportedVersions: ['2026-07-28'], capabilities } : undefined,
        initialize: modern ? undefined : { protocolVersion: '2025-11-25', capabilities, serverInfo },
        'tools/list': { tools: release.tools.map((name) => ({ name, inputSchema: { type: 'object' } })) },
        'tools/call': { isError: true, content: [{ type: 'text', text: `Unknown tool: ${name}` }] },
        'resources/list': { resources: release.resources.map((name) => ({ name, uri: `note://${name}` })) },
        'prompts/list': { prompts: release.prompts?.map((name) => ({ name })) }
      }[method]
    }

    /** Fails calls until the host has read the tools again. */
    async function provokeList(): Promise<void> {
      const before = lists
      const name = (await toolNames(client))[0]!
      await until('a list', () =>
        client.callTool({ name }).then(
          () => lists > before,
          () => true
        )
      )
    }

    beforeEach(async () => {
      scope = new Scope()
      release = { tools: ['a', 'b'], resources: ['a'] }
      lists = 0
      notified = []
      const server = createServer(async (request, response) => {
        if (request.method !== 'POST') return void response.writeHead(405).end()
        const { id, method, params } = (await json(request)) as {
          id?: number
          method: string
          params?: { name: string }
        }
        if (id === undefined) return void response.writeHead(202).end()
        const found = resultOf(method, params?.name ?? '')
        const result = found && { ...found, ...(modern && { resultType: 'complete', ttlMs: 0, cacheScope: 'private' }) }
        const outcome = result ? { result } : { error: { code: -32601, message: 'Method not found' } }
        response.setHeader('content-type', 'application/json').end(JSON.stringify({ jsonrpc: '2.0', id, ...outcome }))
      })
      scope.defer(() => server.close().closeAllConnections())
      await once(server.listen(0, '127.0.0.1'), 'listening')
      const s = { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}` }
      node = await scope.node({ transports: HTTP, mcp: { expose: ['*'], servers: { s } } })
      await until('the server', () => node.agents('s').length > 0)
      client = await scope.client(node, {})
      for (const list of ['tools', 'resources', 'prompts'] as const)
        client.setNotificationHandler(`notifications/${list}/list_changed`, () => void notified.push(list))
    })
    afterEach(() => scope.disposeAsync())

    it('is listed again after unknown tools, and only its changes are reported', async () => {
      const instances = node.agents('s')
      release.tools = ['b', 'a']
      await provokeList()
      await provokeList()
      assert.deepEqual([node.agents('s'), notified], [instances, []])
      release = { tools: ['a', 'b'], resources: ['b'] }
      await provokeList()
      await until('the resources', () => notified.length > 0)
      assert.deepEqual(new Set(notified), new Set(['resources']))
      release.tools = ['c']
      await provokeList()
      await until('the tools', () => notified.includes('tools'))
      assert.deepEqual(await toolNames(client), ['s_c'])
    })

    it(`gets new capabilities${modern ? ' without any call' : ''}`, async () => {
      release.prompts = ['new']
      if (!modern) await provokeList()
      await until('the prompts', () => notified.includes('prompts'), 80_000)
      assert.deepEqual((await client.listPrompts()).prompts, [{ name: 's_new' }])
    })
  })
}
