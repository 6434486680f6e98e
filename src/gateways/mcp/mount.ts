/** Serves MCP's Streamable HTTP transport at `/mcp`. */

import { randomUUID } from 'node:crypto'
import {
  createMcpHandler,
  type McpHttpHandler,
  type Server,
  WebStandardStreamableHTTPServerTransport
} from '@modelcontextprotocol/server'
import type { DecodeLimit } from '../../../protocols/envelope/decoded-size/check.ts'
import { parsePlain } from '../../../protocols/envelope/json.ts'
import { MeshError, propertyOf } from '../../../protocols/errors.ts'
import { jsonAsUtf8 } from '../../../protocols/http2/charsets.ts'
import { problemOf } from '../../../protocols/http2/problem.ts'
import type { GatewayComponents } from '../gateway.ts'
import type { HttpCaller, HttpMount } from '../http2/mount.ts'
import { Catalog } from './catalog.ts'
import type { McpOptions } from './config.ts'
import { withKeepAlive } from './keep-alive.ts'
import { createMeshServer, createNotifyingServer, parseErrorOf } from './mesh-server.ts'
import { refuseHeaderMismatch } from './param-headers.ts'
import { GatewayTasks } from './tasks/gateway-tasks.ts'
import type { ToolCallSettings } from './tool-call.ts'

const PATH = '/mcp'
const SESSION_HEADER = 'mcp-session-id'

export class McpMount implements HttpMount {
  readonly paths = [PATH]
  readonly #expose: readonly string[]
  readonly #maxBytes: number
  /** One entry per token or certificate name. */
  readonly #endpoints = new Map<string, CallerEndpoint>()
  readonly #taskStorage: McpOptions['tasks']
  #settings: ToolCallSettings | undefined
  #tasks: GatewayTasks | undefined

  constructor(expose: readonly string[], maxBytes: number, taskStorage?: McpOptions['tasks']) {
    this.#taskStorage = taskStorage
    this.#expose = expose
    this.#maxBytes = maxBytes
  }

  start({ clock, jobs }: GatewayComponents): void {
    this.#tasks = new GatewayTasks({ storage: this.#taskStorage, clock, jobs, maxBytes: this.#maxBytes })
    this.#settings = { clock, maxBytes: this.#maxBytes }
  }

  handle(request: Request, caller: HttpCaller): Promise<Response> {
    if (this.#settings === undefined) throw new MeshError('ERR_STOPPED', 'The node is stopped.')
    let endpoint = this.#endpoints.get(caller.name)
    if (endpoint === undefined) {
      const settings = { ...this.#settings, tasks: this.#tasks!.of(caller.name, () => caller.agent(PATH)) }
      endpoint = new CallerEndpoint(new Catalog(() => caller.agent(PATH), this.#expose), settings)
      this.#endpoints.set(caller.name, endpoint)
    }
    return endpoint.handle(request, caller.limit)
  }

  async drain(): Promise<void> {
    await this.#tasks?.drain()
  }

  async stop(): Promise<void> {
    this.#tasks?.stop()
    this.#settings = undefined
    await Promise.all(Array.from(this.#endpoints.values(), (endpoint) => endpoint.close()))
  }
}

/**
 * The SDK's stateless handler for one authenticated caller, plus the two features that it lacks for 2025 clients:
 * cancellation and list-changed notifications. A session id only separates the request ids of different clients. It is
 * not stored, so it stays valid after a restart and on other nodes.
 */
class CallerEndpoint {
  readonly #catalog: Catalog
  readonly #settings: ToolCallSettings
  readonly #handler: McpHttpHandler
  readonly #requestKeys = new WeakMap<Request, string>()
  /** The servers of 2025 requests in flight, by session and request id. Closing one cancels its request. */
  readonly #inFlight = new Map<string, Server>()
  readonly #notifiers = new Set<Server>()

  constructor(catalog: Catalog, settings: ToolCallSettings) {
    this.#catalog = catalog
    this.#settings = settings
    this.#handler = createMcpHandler(({ requestInfo }) => this.#serverFor(requestInfo))
    catalog.onChange((list) => this.#handler.notify[`${list}Changed`]())
  }

  handle(request: Request, limit: DecodeLimit): Promise<Response> {
    if (request.method === 'POST') return this.#post(request, limit)
    if (request.method === 'GET' && request.headers.has(SESSION_HEADER)) return this.#openNotifications(request)
    return this.#handler.fetch(request)
  }

  async close(): Promise<void> {
    this.#catalog.close()
    await Promise.all([this.#handler, ...this.#notifiers, ...this.#inFlight.values()].map((each) => each.close()))
  }

  async #post(request: Request, limit: DecodeLimit): Promise<Response> {
    let parsedBody: unknown
    try {
      // The SDK's own parser would round large integers and apply a different size limit.
      const bytes = new Uint8Array(await request.arrayBuffer())
      parsedBody = parsePlain(jsonAsUtf8(request.headers.get('content-type') ?? '', bytes), limit)
    } catch (error) {
      return Response.json(parseErrorOf(error), { status: problemOf(error).status })
    }
    const answered = this.#settings.tasks?.takeAnswer(parsedBody)
    if (answered !== undefined) return answered.then(() => new Response(null, { status: 202 }))
    const method = propertyOf(parsedBody, 'method')
    const refusal = method === 'tools/call' && (await refuseHeaderMismatch(this.#catalog, parsedBody, request.headers))
    if (refusal) return refusal
    const session = request.headers.get(SESSION_HEADER)
    if (session !== null && method === 'notifications/cancelled') {
      await this.#inFlight.get(keyOf(session, propertyOf(propertyOf(parsedBody, 'params'), 'requestId')))?.close()
    } else if (session !== null) {
      this.#requestKeys.set(request, keyOf(session, propertyOf(parsedBody, 'id')))
    }
    const response = await withKeepAlive(this.#handler.fetch(request, { parsedBody }), this.#settings.clock)
    if (method === 'initialize' && response.ok) response.headers.set(SESSION_HEADER, randomUUID())
    return response
  }

  #serverFor(request: Request | undefined): Server {
    const server = createMeshServer(this.#catalog, this.#settings)
    const key = request && this.#requestKeys.get(request)
    if (key !== undefined) {
      this.#inFlight.set(key, server)
      server.onclose = () => void this.#inFlight.delete(key)
    }
    return server
  }

  async #openNotifications(request: Request): Promise<Response> {
    const server = createNotifyingServer(this.#catalog, this.#settings, request.headers.get(SESSION_HEADER)!)
    const transport = new WebStandardStreamableHTTPServerTransport()
    transport.onclose = () => void this.#notifiers.delete(server)
    this.#notifiers.add(server)
    await server.connect(transport)
    const response = await transport.handleRequest(request)
    if (!response.ok || request.signal.aborted) await server.close()
    else request.signal.addEventListener('abort', () => void server.close(), { once: true })
    return response
  }
}

function keyOf(session: string, id: unknown): string {
  return `${session} ${typeof id} ${typeof id === 'object' ? '' : String(id)}`
}
