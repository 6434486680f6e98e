/** An MCP server and an A2A agent whose answers have too many values. As a program, it serves MCP on stdio. */

import { once } from 'node:events'
import { createServer, type Server } from 'node:http'
import { createInterface } from 'node:readline'
import { json } from 'node:stream/consumers'

interface Request {
  id?: number | string
  method: string
  params?: { name?: string; protocolVersion?: string }
}

const wide = (): string => `[${'{},'.repeat(5_000_000)}{}]`

function mcpResult({ method, params }: Request): string | undefined {
  if (method === 'initialize') {
    const serverInfo = { name: 'wide', version: '1' }
    return JSON.stringify({ protocolVersion: params?.protocolVersion, capabilities: { tools: {} }, serverInfo })
  }
  const tools = ['wide', 'small'].map((name) => ({ name, inputSchema: { type: 'object' } }))
  if (method === 'tools/list') return JSON.stringify({ tools })
  if (method !== 'tools/call') return method === 'ping' ? '{}' : undefined
  return `{"content":[],"structuredContent":{"list":${params?.name === 'wide' ? wide() : '[]'}}}`
}

function response({ id }: Request, result: string | undefined): string {
  const outcome = result === undefined ? '"error":{"code":-32601,"message":"Unknown method"}' : `"result":${result}`
  return `{${outcome},"jsonrpc":"2.0","id":${JSON.stringify(id)}}`
}

function cardOf(url: string): string {
  const supportedInterfaces = [{ url, protocolBinding: 'JSONRPC', protocolVersion: '1.0' }]
  return JSON.stringify({ name: 'wide', description: 'wide', version: '1', supportedInterfaces, capabilities: {} })
}

/** Serves MCP at `/json` and `/events`, and A2A at `/a2a`. */
export async function startWideServer(): Promise<Server> {
  const server = createServer(async (incoming, outgoing) => {
    const send = (type: string, body: string): unknown => outgoing.writeHead(200, { 'content-type': type }).end(body)
    if (incoming.url!.endsWith('.json')) return send('application/json', cardOf(`http://${incoming.headers.host}/a2a`))
    if (incoming.method !== 'POST') return outgoing.writeHead(405).end()
    const request = (await json(incoming)) as Request
    if (request.id === undefined) return outgoing.writeHead(202).end()
    const result =
      incoming.url === '/a2a'
        ? `{"message":{"messageId":"1","role":"ROLE_AGENT","parts":[{"data":${wide()}}]}}`
        : mcpResult(request)
    if (incoming.url !== '/events') return send('application/json', response(request, result))
    return send('text/event-stream', `: "comment\r\n\r\nevent: message\r\ndata: ${response(request, result)}\r\n\r\n`)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return server
}

if (process.argv[1] === import.meta.filename) {
  for await (const line of createInterface({ input: process.stdin })) {
    const request = JSON.parse(line) as Request
    if (request.id !== undefined) process.stdout.write(`${response(request, mcpResult(request))}\n`)
  }
}
