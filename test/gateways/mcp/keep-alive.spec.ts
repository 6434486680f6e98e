import assert from 'node:assert/strict'
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client'
import { createMcpHandler } from '@modelcontextprotocol/server'
import { withKeepAlive } from '../../../src/gateways/mcp/serve/keep-alive.ts'
import { systemClock } from '../../../src/system/clock.ts'
import { fixtureServer } from './fixture-server.ts'
import { INFO, MODERN } from './kit.ts'

describe('a slow MCP response', () => {
  it('starts with keep-alives, and still delivers progress and the result', async () => {
    const handler = createMcpHandler(fixtureServer)
    const clock = { after: (_: number, run: () => void) => systemClock.after(5, run) }
    const bodies: Promise<string>[] = []
    const fetch = async (url: string | URL, init?: RequestInit): Promise<Response> => {
      const late = Promise.withResolvers<Response>()
      const response = await withKeepAlive(late.promise, clock)
      late.resolve(handler.fetch(new Request(url, init)))
      bodies.push(response.clone().text())
      return response
    }
    const client = new Client(INFO, MODERN)
    await client.connect(new StreamableHTTPClientTransport(new URL('http://127.0.0.1/mcp'), { fetch }))
    const seen: number[] = []
    const plain = await client.callTool({ name: 'tool_with_progress' })
    const streamed = await client.callTool(
      { name: 'tool_with_progress' },
      { onprogress: ({ progress }) => seen.push(progress) }
    )
    for (const { content } of [plain, streamed]) assert.deepEqual(content, [{ type: 'text', text: 'done' }])
    assert.deepEqual(seen, [0, 50, 100])
    assert.match(await bodies.at(-2)!, /^(: keepalive\n\n){2,}event: message/)
    await client.close()
  })
})
