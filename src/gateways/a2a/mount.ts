/** Serves mesh agents over A2A on the node's HTTP listener. */

import { A2A_VERSION_HEADER, AGENT_CARD_PATH, AgentCard } from '@a2a-js/sdk'
import { toLegacyHTTPError } from '@a2a-js/sdk/compat/v0_3/server'
import { A2AError, ContentTypeNotSupportedError, RequestMalformedError, toRestErrorBody } from '@a2a-js/sdk/errors'
import { agentCardHandler, restHandler } from '@a2a-js/sdk/server/express'
import type { DecodeLimit } from '../../../protocols/envelope/decoded-size/check.ts'
import { receivedTrace } from '../../../protocols/envelope/message/trace.ts'
import { MeshError, propertyOf } from '../../../protocols/errors.ts'
import { findOnceHosted } from '../../agent/agent.ts'
import { lastKnown } from '../../contracts/last-known.ts'
import type { AgentDescription } from '../../contracts/types.ts'
import { isExposed } from '../expose.ts'
import type { GatewayComponents } from '../gateway.ts'
import type { HttpCaller, HttpMount } from '../http2/mount.ts'
import { cardOf, type ListenerSecurity } from './card.ts'
import type { A2aConfig } from './config.ts'
import { LEGACY_VERSION, serveJsonRpc } from './json-rpc.ts'
import { MeshRequestHandler } from './request-handler.ts'
import { ResponseWriter } from './response-writer.ts'
import type { Session } from './tasks/task-store.ts'
import { TaskTable } from './tasks/task-table.ts'
import { checkParts, parseBody } from './wire-json.ts'

/** An Express router. The SDK offers its REST binding and 0.3 cards in no other form. */
type Router = (request: object, response: ResponseWriter, next: (error?: unknown) => void) => void

const ROOT_CARD_PATH = `/${AGENT_CARD_PATH}`
const JSON_TYPE = /^application\/(a2a\+)?json\s*(;|$)/i
/** The JSON-RPC methods that a draining gateway still serves, in versions 1.0 and 0.3. */
const TASK_METHODS = new Set<unknown>(['GetTask', 'ListTasks', 'CancelTask', 'tasks/get', 'tasks/cancel'])
const SEND_METHODS = new Set<unknown>(['SendMessage', 'SendStreamingMessage', 'message/send', 'message/stream'])
const SEND_PATH = /message:(send|stream)\/?$/i
const legacyCompat = { enabled: true }

/** Serves each exposed agent under `/a2a/<name>`: JSON-RPC at that path, and the card and REST below it. */
export class A2aMount implements HttpMount {
  readonly paths = ['/a2a/', ROOT_CARD_PATH]
  readonly isSubscription = (path: string, method: unknown): boolean =>
    method === 'SubscribeToTask' || method === 'tasks/resubscribe' || /:subscribe\/?(?:\?|$)/i.test(path)
  readonly #config: A2aConfig
  readonly #security: ListenerSecurity
  readonly #messageBytes: number
  #started: { handler: MeshRequestHandler; rest: Router; components: GatewayComponents } | undefined

  constructor(config: A2aConfig, security: ListenerSecurity, messageBytes: number) {
    this.#config = config
    this.#security = security
    this.#messageBytes = messageBytes
  }

  async start(components: GatewayComponents): Promise<void> {
    const { store, clock, decoding } = components
    // A task holds both its request and its reply.
    const table = new TaskTable(store, clock, {
      ...this.#config,
      taskBytes: 2 * this.#messageBytes,
      decodedBytes: decoding.capacity
    })
    const handler = new MeshRequestHandler(components, table, this.#config)
    const userBuilder = async (request: unknown): Promise<Session> => (request as { session: Session }).session
    this.#started = { handler, components, rest: restHandler({ requestHandler: handler, userBuilder, legacyCompat }) }
    await table.open()
  }

  get abandoned(): number {
    return this.#started?.handler.local.running ?? 0
  }

  async drain(): Promise<void> {
    await this.#started?.handler.drain()
  }

  async stop(): Promise<void> {
    await this.#started?.handler.local.stop()
  }

  agentsAt(path: string): readonly string[] {
    const segment = /^\/a2a\/([^/?]+)/.exec(path)?.[1]
    return segment === undefined ? this.#config.expose : [decodeName(segment)]
  }

  async handle(request: Request, caller: HttpCaller, bytes: Uint8Array): Promise<Response> {
    const { handler, rest, components } = this.#started!
    const { method, headers, signal } = request
    const { pathname, searchParams } = new URL(request.url)
    // A draining node has withdrawn its agents, so it might deny that they exist.
    if (pathname.endsWith(ROOT_CARD_PATH)) caller.assertAccepting()
    const target = pathname === ROOT_CARD_PATH ? `/a2a/${await this.#onlyAgent(caller)}${pathname}` : pathname
    const [, , segment = '', ...segments] = target.split('/')
    const path = segments.join('/')
    const agent = decodeName(segment)
    const missing = (): MeshError => new MeshError('ERR_NO_RESPONDERS', `No A2A resource for ${method} ${pathname}.`)
    if (!isExposed(this.#config.expose, agent)) throw missing()
    const requested = headers.get(A2A_VERSION_HEADER) || searchParams.get(A2A_VERSION_HEADER) || LEGACY_VERSION
    // A2A compares only the major and minor version, so 1.0.2 counts as 1.0.
    const version = requested.replace(/^(\d+\.\d+)\.\d+$/, '$1')
    const writer = new ResponseWriter(components.clock)
    const session: Session = {
      isAuthenticated: true,
      userName: caller.name,
      agent,
      proxy: caller.agent('/a2a'),
      trace: receivedTrace(headers.get('traceparent'), headers.get('tracestate')),
      extensions: headers.get('a2a-extensions') ?? headers.get('x-a2a-extensions') ?? undefined,
      signal,
      whenWritable: () => writer.whenWritable()
    }
    const route = (router: Router, url: string, body?: unknown): Promise<Response> => {
      // The content type has been checked.
      const header = (name: string): unknown =>
        name === A2A_VERSION_HEADER ? version : name === 'content-type' ? undefined : (headers.get(name) ?? undefined)
      // Without a content-length header, the router's body parser and its 100 kB limit are skipped.
      const incoming = { method, url, header, headers: {}, query: Object.fromEntries(searchParams), body, session }
      router(incoming, writer, () => writer.fail(missing()))
      return writer.response
    }

    if (path === AGENT_CARD_PATH && method === 'GET') {
      const found = await describe(session)
      if (found === undefined) throw missing()
      const card = cardOf(found, `${caller.baseUrl}/a2a/${segment}`, this.#security)
      // For 1.0, the SDK's router would send its internal form of the card.
      if (version !== LEGACY_VERSION)
        return Response.json(AgentCard.toJSON(card), { headers: { 'cache-control': 'no-cache' } })
      return route(agentCardHandler({ agentCardProvider: async () => card, legacyCompat, cache: { maxAge: 0 } }), '/')
    }
    const body = bodyOf(headers.get('content-type') ?? '', bytes, caller.limit)
    const isAboutTask = path === '' ? TASK_METHODS.has(propertyOf(body, 'method')) : path.endsWith(':cancel')
    if (method === 'POST' && !isAboutTask) caller.assertAccepting()
    const isSend = path === '' ? SEND_METHODS.has(propertyOf(body, 'method')) : SEND_PATH.test(path)
    // A2A has no error for an agent that is unavailable, so the wait comes first and ends with an HTTP status.
    if (isSend) await describe(session)
    if (path === '' && method === 'POST') {
      serveJsonRpc(handler, { body, version, session }, writer).catch((error: unknown) => writer.fail(error))
      return writer.response
    }
    try {
      if (body instanceof A2AError) throw body
      checkParts(body, version === LEGACY_VERSION)
    } catch (error) {
      const problem = version === LEGACY_VERSION ? toLegacyHTTPError(error) : toRestErrorBody(error, 400)
      return Response.json(problem, { status: 400 })
    }
    return route(rest, `/${path}`, body)
  }

  /** The path segment of the only exposed agent. A pattern counts as the running agents that the caller can see. */
  async #onlyAgent(caller: HttpCaller): Promise<string> {
    const { expose } = this.#config
    const names = new Set(expose.filter((pattern) => !/[*>]/.test(pattern)))
    const hasPatterns = expose.some((pattern) => !names.has(pattern))
    for (const { name, operations } of hasPatterns ? await caller.agent('/a2a').discover(lastKnown({})) : []) {
      if (operations.length > 0 && isExposed(expose, name)) names.add(name)
    }
    if (names.size === 1) return encodeURIComponent([...names][0]!)
    const advice = `Get /a2a/<name>${ROOT_CARD_PATH} instead.`
    throw new MeshError('ERR_NO_RESPONDERS', `The root has a card only if exactly one agent is exposed. ${advice}`)
  }
}

function decodeName(segment: string): string {
  try {
    return decodeURIComponent(segment)
  } catch (cause) {
    throw new MeshError('ERR_MALFORMED', 'The agent name in the path has invalid percent-encoding.', { cause })
  }
}

/**
 * Returns the error if the body is not JSON, because each binding reports it differently. A refusal by the limit is
 * thrown, so that it gets the same response as a body with too many bytes.
 */
function bodyOf(type: string, bytes: Uint8Array, limit: DecodeLimit): unknown {
  if (bytes.length > 0 && type !== '' && !JSON_TYPE.test(type)) {
    return new ContentTypeNotSupportedError(`Content-Type "${type}" is not supported. Send application/json.`)
  }
  try {
    return parseBody(bytes, limit)
  } catch (error) {
    if (propertyOf(error, 'code') !== 'ERR_MALFORMED' && error instanceof MeshError) throw error
    return new RequestMalformedError(`The body cannot be read: ${(error as Error).message}`)
  }
}

/** Waits while the session's agent is placed and has no host, or its hosts are reconnecting. */
function describe({ proxy, agent, signal }: Session): Promise<AgentDescription | undefined> {
  return findOnceHosted(proxy, {
    find: async () => (await proxy.discover(lastKnown({ name: agent }))).find(({ name }) => name === agent),
    concerns: (name) => name === agent,
    signal
  })
}
