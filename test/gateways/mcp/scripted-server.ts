/** An MCP server over Streamable HTTP whose answers a test controls, including invalid ones. */

import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { json } from 'node:stream/consumers'

export interface ScriptedRequest {
  readonly id: number
  readonly method: string
  readonly params: { name?: string; cursor?: string }
  readonly response: ServerResponse
  reply(result: object): void
}

export const EVENTS = { 'content-type': 'text/event-stream' }
export const event = (message: object): string => `data: ${JSON.stringify({ jsonrpc: '2.0', ...message })}\n\n`
export const textResult = (text: string): object => ({ content: [{ type: 'text', text }] })

export class ScriptedServer implements Disposable {
  readonly sessions = new Set<string>()
  /** The open notification streams. */
  readonly streams = new Set<ServerResponse>()
  opened = 0
  capabilities: object = { tools: { listChanged: true } }
  tools: unknown[] = [{ name: 'work', inputSchema: { type: 'object' } }]
  /** Handlers by method. By default a tool answers with its name. */
  on: Record<string, (request: ScriptedRequest) => void> = {}
  /** The results of requests without a session, by method. */
  stateless: Record<string, object> = {}
  /** Sees every request and notification. */
  onRequest = (_method: string, _params: object): void => {}
  resume = (_lastEventId: string, response: ServerResponse): unknown => response.writeHead(400).end()
  readonly #server = createServer((request, response) => void this.#serve(request, response))

  async listen(): Promise<{ url: string }> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening')
    return { url: `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}` }
  }

  announceTools(): void {
    for (const stream of this.streams) stream.write(event({ method: 'notifications/tools/list_changed' }))
  }

  [Symbol.dispose](): void {
    this.#server.close().closeAllConnections()
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<unknown> {
    const { 'mcp-session-id': session, 'last-event-id': lastEventId } = request.headers as Record<string, string>
    if (request.method === 'DELETE') return response.writeHead(this.sessions.delete(session!) ? 200 : 404).end()
    if (request.method === 'GET') {
      if (lastEventId !== undefined) return this.resume(lastEventId, response)
      this.streams.add(response.on('close', () => this.streams.delete(response)))
      return response.writeHead(200, EVENTS).flushHeaders()
    }
    const { id, method, params = {} } = (await json(request)) as ScriptedRequest
    this.onRequest(method, params)
    const reply = (result: object): void =>
      void response.setHeader('content-type', 'application/json').end(JSON.stringify({ jsonrpc: '2.0', id, result }))
    if (method === 'initialize') {
      const opened = randomUUID()
      this.opened++
      this.sessions.add(opened)
      response.setHeader('mcp-session-id', opened)
      const serverInfo = { name: 'scripted', version: '1' }
      return reply({ protocolVersion: '2025-11-25', capabilities: this.capabilities, serverInfo })
    }
    if (session === undefined && method in this.stateless) return reply(this.stateless[method]!)
    if (method === 'server/discover' && this.on[method]) return this.on[method]({ id, method, params, response, reply })
    if (!this.sessions.has(session!)) return response.writeHead(session === undefined ? 400 : 404).end()
    if (id === undefined) return response.writeHead(202).end()
    if (this.on[method] !== undefined) return this.on[method]({ id, method, params, response, reply })
    if (method === 'tools/list') return reply({ tools: this.tools })
    return reply(method === 'tools/call' ? textResult(params.name!) : {})
  }
}
