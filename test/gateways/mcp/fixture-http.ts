/** Serves the fixture over Streamable HTTP on loopback, with sessions for 2025 clients and without for 2026 clients. */

import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { toNodeHandler } from '@modelcontextprotocol/node'
import {
  createMcpHandler,
  hostHeaderValidationResponse,
  isLegacyRequest,
  localhostAllowedHostnames,
  WebStandardStreamableHTTPServerTransport
} from '@modelcontextprotocol/server'
import { createFixture } from './fixture-server.ts'

/** `prefix` is put before the names of tools and prompts, as a gateway does for a hosted server. */
export async function serveFixture(prefix = ''): Promise<{ url: string } & AsyncDisposable> {
  const stateless = createMcpHandler(() => createFixture(prefix, stateless.notify), { legacy: 'reject' })
  const sessions = new Map<string, WebStandardStreamableHTTPServerTransport>()

  async function fetch(request: Request): Promise<Response> {
    const refusal = hostHeaderValidationResponse(request, localhostAllowedHostnames())
    if (refusal !== undefined) return refusal
    const id = request.headers.get('mcp-session-id')
    if (id !== null) return sessions.get(id)?.handleRequest(request) ?? new Response(null, { status: 404 })
    if (!(await isLegacyRequest(request))) return stateless.fetch(request)
    const transport = new WebStandardStreamableHTTPServerTransport({
      sessionIdGenerator: randomUUID,
      onsessioninitialized: (created) => void sessions.set(created, transport),
      onsessionclosed: (closed) => void sessions.delete(closed)
    })
    await createFixture(prefix).connect(transport)
    return transport.handleRequest(request)
  }

  const handle = toNodeHandler({ fetch })
  const server = createServer((request, response) => void handle(request as never, response)).listen(0, '127.0.0.1')
  await once(server, 'listening')
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}/mcp`,
    async [Symbol.asyncDispose]() {
      await Promise.all([stateless, ...sessions.values()].map((each) => each.close()))
      server.close().closeAllConnections()
    }
  }
}
