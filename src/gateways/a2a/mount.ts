/** Serves mesh agents over A2A on the node's HTTP listener. */

import {
  A2A_VERSION_HEADER,
  AGENT_CARD_PATH,
  AgentCard,
  formatSSEErrorEvent,
  formatSSEEvent,
  SSE_HEADERS
} from '@a2a-js/sdk'
import { LegacyJsonRpcTransportHandler } from '@a2a-js/sdk/compat/v0_3/server'
import { A2A_ERROR_CODE, RequestMalformedError, toRestErrorBody } from '@a2a-js/sdk/errors'
import { JsonRpcTransportHandler, ServerCallContext, validateVersion } from '@a2a-js/sdk/server'
import { agentCardHandler, restHandler } from '@a2a-js/sdk/server/express'
import type { DecodeLimit } from '../../../protocols/envelope/decoded-size/check.ts'
import { MeshError, propertyOf } from '../../../protocols/errors.ts'
import type { Clock } from '../../base/ports.ts'
import { parentOf } from '../../messaging/trace-context.ts'
import { isExposed } from '../expose.ts'
import type { GatewayComponents } from '../gateway.ts'
import type { HttpCaller, HttpMount } from '../http2/mount.ts'
import { cardOf, type ListenerSecurity } from './card.ts'
import type { A2aConfig } from './config.ts'
import { MeshRequestHandler, type Session } from './request-handler.ts'
import { ResponseWriter } from './response-writer.ts'
import { TaskTable } from './task-table.ts'
import { checkParts, parseBody } from './wire-json.ts'

/** An Express router. The SDK offers its REST binding and 0.3 cards in no other form. */
type Router = (request: object, response: ResponseWriter, next: (error?: unknown) => void) => void

const LEGACY_VERSION = '0.3'
const legacyCompat = { enabled: true }

/** Serves each exposed agent under `/a2a/<name>`: JSON-RPC at that path, and the card and REST below it. */
export class A2aMount implements HttpMount {
  readonly paths = ['/a2a/']
  readonly #config: A2aConfig
  readonly #security: ListenerSecurity
  readonly #messageBytes: number
  #started: { handler: MeshRequestHandler; rest: Router; clock: Clock } | undefined

  constructor(config: A2aConfig, security: ListenerSecurity, messageBytes: number) {
    this.#config = config
    this.#security = security
    this.#messageBytes = messageBytes
  }

  async start({ store, clock, decoding }: GatewayComponents): Promise<void> {
    // A task holds both its request and its reply.
    const table = new TaskTable(store, clock, {
      ...this.#config,
      taskBytes: 2 * this.#messageBytes,
      decodedBytes: decoding.capacity
    })
    const handler = new MeshRequestHandler(table)
    const userBuilder = async (request: unknown): Promise<Session> => (request as { session: Session }).session
    this.#started = { handler, clock, rest: restHandler({ requestHandler: handler, userBuilder, legacyCompat }) }
    await table.open()
  }

  async drain(): Promise<void> {
    await this.#started?.handler.drain()
  }

  async stop(): Promise<void> {
    await this.#started?.handler.stop()
  }

  async handle(request: Request, caller: HttpCaller): Promise<Response> {
    const { rest, clock } = this.#started!
    const { method, headers, signal } = request
    const { pathname, searchParams } = new URL(request.url)
    const [, , segment = '', ...segments] = pathname.split('/')
    const path = segments.join('/')
    const agent = decodeName(segment)
    const missing = (): MeshError => new MeshError('ERR_NO_RESPONDERS', `No A2A resource for ${method} ${pathname}.`)
    if (!isExposed(this.#config.expose, agent)) throw missing()
    const version = headers.get(A2A_VERSION_HEADER) || searchParams.get(A2A_VERSION_HEADER) || LEGACY_VERSION
    const writer = new ResponseWriter(clock)
    const session: Session = {
      isAuthenticated: true,
      userName: caller.name,
      agent,
      proxy: caller.agent('/a2a'),
      trace: traceOf(headers),
      signal,
      whenWritable: () => writer.whenWritable()
    }
    const route = (router: Router, url: string, body?: unknown): Promise<Response> => {
      const header = (name: string): unknown =>
        name === A2A_VERSION_HEADER ? version : (headers.get(name) ?? undefined)
      // Without a content-length header, the router's body parser and its 100 kB limit are skipped.
      const incoming = { method, url, header, headers: {}, query: Object.fromEntries(searchParams), body, session }
      router(incoming, writer, () => writer.fail(missing()))
      return writer.response
    }

    if (path === AGENT_CARD_PATH && method === 'GET') {
      const found = (await session.proxy.discover({ name: agent })).find(({ name }) => name === agent)
      if (found === undefined) throw missing()
      const card = cardOf(found, `${caller.baseUrl}/a2a/${segment}`, this.#security)
      // For 1.0, the SDK's router would send its internal form of the card.
      if (version !== LEGACY_VERSION)
        return Response.json(AgentCard.toJSON(card), { headers: { 'cache-control': 'no-cache' } })
      return route(agentCardHandler({ agentCardProvider: async () => card, legacyCompat, cache: { maxAge: 0 } }), '/')
    }
    const body = await readBody(request, caller.limit)
    if (path === '' && method === 'POST') {
      this.#serveJsonRpc(body, version, session, writer).catch((error: unknown) => writer.fail(error))
      return writer.response
    }
    try {
      if (body instanceof RequestMalformedError) throw body
      checkParts(body, version === LEGACY_VERSION)
    } catch (error) {
      return Response.json(toRestErrorBody(error, 400), { status: 400 })
    }
    return route(rest, `/${path}`, body)
  }

  /** Uses the SDK's transport handlers directly, because its router prints clients' mistakes to the console. */
  async #serveJsonRpc(body: unknown, version: string, user: Session, writer: ResponseWriter): Promise<void> {
    const { handler } = this.#started!
    const failure = (error: object): object => ({ jsonrpc: '2.0', id: propertyOf(body, 'id') ?? null, error })
    if (body instanceof RequestMalformedError) {
      return writer.json(failure({ code: A2A_ERROR_CODE.PARSE_ERROR, message: body.message }))
    }
    const [Transport, toError] =
      version === LEGACY_VERSION
        ? [LegacyJsonRpcTransportHandler, LegacyJsonRpcTransportHandler.mapToLegacyJSONRPCError]
        : [JsonRpcTransportHandler, JsonRpcTransportHandler.mapToJSONRPCError]
    try {
      validateVersion(version, await handler.getAgentCard(), 'JSONRPC')
      checkParts(body, version === LEGACY_VERSION)
      const context = new ServerCallContext({ user, requestedVersion: version })
      const result = await new Transport(handler).handle(body as Record<string, unknown>, context)
      if (!(Symbol.asyncIterator in result)) return writer.json(result)
      // Clients of 0.3 expect even an immediate error as an event.
      if (version === LEGACY_VERSION) openEvents(writer)
      for await (const event of result) {
        openEvents(writer)
        writer.write(formatSSEEvent(event))
      }
    } catch (error) {
      if (writer.headersSent) writer.write(formatSSEErrorEvent(failure(toError(error))))
      else writer.json(failure(toError(error)))
    }
    writer.end()
  }
}

function openEvents(writer: ResponseWriter): void {
  if (writer.headersSent) return
  for (const [name, value] of Object.entries(SSE_HEADERS)) writer.setHeader(name, value)
  writer.flushHeaders()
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
async function readBody(request: Request, limit: DecodeLimit): Promise<unknown> {
  const bytes = new Uint8Array(await request.arrayBuffer())
  try {
    return parseBody(request.headers.get('content-type') ?? '', bytes, limit)
  } catch (error) {
    if (propertyOf(error, 'code') !== 'ERR_MALFORMED' && error instanceof MeshError) throw error
    return new RequestMalformedError(`The body cannot be read: ${(error as Error).message}`)
  }
}

/** Invalid trace headers are ignored, as W3C Trace Context requires. */
function traceOf(headers: Headers): Session['trace'] {
  const traceparent = headers.get('traceparent')
  const tracestate = headers.get('tracestate')
  try {
    return traceparent ? parentOf(tracestate ? { traceparent, tracestate } : { traceparent }) : undefined
  } catch {
    return undefined
  }
}
