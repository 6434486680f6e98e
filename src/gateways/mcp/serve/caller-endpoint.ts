/** MCP's Streamable HTTP transport for one authenticated caller. */

import {
  createMcpHandler,
  type McpHttpHandler,
  type Server,
  WebStandardStreamableHTTPServerTransport
} from '@modelcontextprotocol/server'
import { parsePlain } from '../../../../protocols/envelope/json/json.ts'
import { propertyOf } from '../../../../protocols/errors.ts'
import { jsonAsUtf8 } from '../../../../protocols/http2/charsets.ts'
import { problemOf } from '../../../../protocols/http2/problem.ts'
import type { HttpCaller } from '../../http2/mount.ts'
import { ClientSession } from '../calls/client-session.ts'
import { refuseHeaderMismatch } from '../catalog/param-headers.ts'
import type { CallerView } from './caller-view.ts'
import { HttpSessions, sessionIdFor } from './http-sessions.ts'
import { withKeepAlive } from './keep-alive.ts'
import { createMeshServer, createNotifyingServer, parseErrorOf, RELAYED_METHODS } from './mesh-server.ts'

const SESSION_HEADER = 'mcp-session-id'
/** A draining gateway still serves these, and answers to questions, because the calls that it waits for need them. */
const CONTINUATIONS = new Set<unknown>([
  'notifications/cancelled',
  'tasks/get',
  'tasks/result',
  'tasks/update',
  'tasks/cancel'
])
const NO_SESSION = { jsonrpc: '2.0', id: null, error: { code: -32_001, message: 'Session not found' } }

/** What `#post` knows about a request, for the server that the SDK then asks for. */
interface RequestFacts {
  readonly session: ClientSession | undefined
  readonly body: unknown
  readonly instructions: string | undefined
}

/**
 * The SDK's stateless handler, plus what it lacks for 2025 clients: cancellation, answers to questions, and a stream
 * for notifications. A session id needs no stored state, so it stays valid after a restart and on other nodes.
 */
export class CallerEndpoint {
  readonly #view: CallerView
  readonly #handler: McpHttpHandler
  readonly #sessions: HttpSessions
  /** Holds the subscriptions of all 2026 clients. The SDK gives each update to the streams that asked for it. */
  readonly #listening: ClientSession
  readonly #facts = new WeakMap<Request, RequestFacts>()
  /** The servers of 2025 requests in flight, by session and request id. Closing one cancels its request. */
  readonly #inFlight = new Map<string, Server>()
  readonly #notifiers = new Map<Server, ClientSession>()
  #listens = 0
  #stopListReports: (() => void) | undefined
  #wasUsed = true

  constructor(view: CallerView) {
    this.#view = view
    this.#handler = createMcpHandler(({ requestInfo }) => this.#serverFor(requestInfo))
    this.#sessions = new HttpSessions(view.hosted)
    this.#listening = new ClientSession(view.hosted)
    this.#listening.sink = ({ params }) => this.#handler.notify.resourceUpdated(String(params?.uri))
  }

  get hasStreams(): boolean {
    return this.#listens + this.#notifiers.size + this.#inFlight.size > 0
  }

  async handle(request: Request, caller: HttpCaller, body: Uint8Array): Promise<Response> {
    const id = request.headers.get(SESSION_HEADER)
    const session = id === null ? undefined : this.#sessions.get(id)
    this.#wasUsed = true
    if (id !== null && session === undefined) return Response.json(NO_SESSION, { status: 404 })
    if (request.method === 'POST') return this.#post(request, body, caller, session)
    if (request.method === 'GET' && session !== undefined) return this.#openNotifications(request, session)
    if (request.method === 'DELETE' && session !== undefined) return this.#delete(session)
    return this.#handler.fetch(request)
  }

  /** Forgets idle sessions. Returns whether the endpoint itself has been idle since the last sweep. */
  sweep(): boolean {
    const wasUsed = this.#wasUsed
    this.#wasUsed = false
    this.#sessions.sweep()
    return !wasUsed && !this.hasStreams && this.#sessions.size === 0
  }

  /** Ends the subscriptions. Requests in flight continue. */
  release(): void {
    this.#view.catalog.close()
    this.#sessions.close()
    this.#listening.close()
  }

  async close(): Promise<void> {
    this.release()
    const open = [this.#handler, ...this.#notifiers.keys(), ...this.#inFlight.values()]
    await Promise.all(open.map((each) => each.close()))
  }

  async #post(
    request: Request,
    bytes: Uint8Array,
    caller: HttpCaller,
    session: ClientSession | undefined
  ): Promise<Response> {
    let parsedBody: unknown
    try {
      // The SDK's own parser would round large integers and apply a different size limit.
      parsedBody = parsePlain(jsonAsUtf8(bytes), caller.limit)
    } catch (error) {
      return Response.json(parseErrorOf(error), { status: problemOf(error).status })
    }
    const answered = this.#view.takeAnswer(parsedBody)
    if (answered !== undefined) return answered.then(() => new Response(null, { status: 202 }))
    const method = propertyOf(parsedBody, 'method')
    if (!CONTINUATIONS.has(method)) caller.assertAccepting()
    const params = propertyOf(parsedBody, 'params')
    if (session !== undefined && method === 'notifications/cancelled') {
      await this.#inFlight.get(keyOf(session, propertyOf(params, 'requestId')))?.close()
    }
    const refusal =
      method === 'tools/call' && (await refuseHeaderMismatch(this.#view.catalog, parsedBody, request.headers))
    if (refusal) return refusal
    const isGreeting = method === 'initialize' || method === 'server/discover'
    const instructions = isGreeting ? await this.#view.instructions() : undefined
    this.#facts.set(request, { session, body: parsedBody, instructions })
    if (method === 'subscriptions/listen') {
      caller.exemptFromDrain()
      return this.#listen(request, parsedBody, session?.id)
    }
    const response = await withKeepAlive(this.#handler.fetch(request, { parsedBody }), this.#view.settings.clock)
    if (method === 'initialize' && response.ok) {
      response.headers.set(SESSION_HEADER, sessionIdFor(propertyOf(params, 'capabilities')))
    }
    return response
  }

  /** The acknowledgement is held back until the servers have accepted the subscriptions. */
  async #listen(request: Request, parsedBody: unknown, id?: string): Promise<Response> {
    const response = await this.#handler.fetch(request, { parsedBody })
    if (response.headers.get('content-type') !== 'text/event-stream' || request.signal.aborted) return response
    if (this.#listens++ === 0)
      this.#stopListReports = this.#view.catalog.onChange((list) => this.#handler.notify[`${list}Changed`]())
    request.signal.addEventListener('abort', () => --this.#listens === 0 && this.#stopListReports!(), { once: true })
    const session = id === undefined ? this.#listening : new ClientSession(this.#view.hosted, id)
    session.sink = this.#listening.sink
    await this.#view.listen(parsedBody, session, request.signal)
    return response
  }

  #serverFor(request: Request | undefined): Server {
    const { session, body, instructions } = (request && this.#facts.get(request)) ?? {}
    const client = session ?? new ClientSession(this.#view.hosted)
    const server = createMeshServer(this.#view, client, instructions)
    const method = propertyOf(body, 'method')
    if (typeof method === 'string' && !RELAYED_METHODS.has(method)) server.stopRelaying()
    else if (session !== undefined) server.restoreParams(propertyOf(body, 'params'))
    if (session === undefined) server.onclose = () => client.close()
    else {
      const key = keyOf(session, propertyOf(body, 'id'))
      this.#inFlight.set(key, server)
      server.onclose = () => void (this.#inFlight.get(key) === server && this.#inFlight.delete(key))
    }
    return server
  }

  async #openNotifications(request: Request, session: ClientSession): Promise<Response> {
    const server = createNotifyingServer(this.#view, session)
    const transport = new WebStandardStreamableHTTPServerTransport()
    transport.onclose = () => void this.#notifiers.delete(server)
    this.#notifiers.set(server, session)
    await server.connect(transport)
    const response = await transport.handleRequest(request)
    if (!response.ok || request.signal.aborted) await server.close()
    else request.signal.addEventListener('abort', () => void server.close(), { once: true })
    return response
  }

  async #delete(session: ClientSession): Promise<Response> {
    this.#sessions.delete(session)
    const requests = [...this.#inFlight].filter(([key]) => key.startsWith(`${session.id} `)).map(([, server]) => server)
    const streams = [...this.#notifiers].filter(([, owner]) => owner === session).map(([server]) => server)
    await Promise.all([...requests, ...streams].map((server) => server.close()))
    await this.#view.hosted.pins.end(session.id)
    return new Response(null, { status: 200 })
  }
}

function keyOf(session: ClientSession, id: unknown): string {
  return `${session.id} ${typeof id} ${typeof id === 'object' ? '' : String(id)}`
}
