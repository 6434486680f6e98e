/** The client connection to a hosted MCP server. */

import { isDeepStrictEqual } from 'node:util'
import {
  Client,
  type McpSubscription,
  type Progress,
  ProtocolError,
  SdkErrorCode,
  SdkHttpError,
  type Tool,
  type Transport
} from '@modelcontextprotocol/client'
import * as v from 'valibot'
import type { DecodeLimit } from '../../../protocols/envelope/decoded-size/check.ts'
import { Kind, refuse, survey } from '../../../protocols/envelope/kinds.ts'
import type { Message } from '../../../protocols/envelope/message.ts'
import { MeshError, propertyOf } from '../../../protocols/errors.ts'
import type { JsonGuard } from '../bounded-body.ts'
import { isJsonObject } from '../json-values.ts'
import { guardedFetch, refusalIn, responseGuard } from './bounded-input.ts'
import { ChildTransport } from './child-transport.ts'
import type { McpCommandServer, McpUrlServer } from './config.ts'
import { type ForwardedMethod, IMPLEMENTATION, LISTS, type ListMethod, type ListName } from './conventions.ts'
import { callErrorOf, isTransient, statusOf } from './http-errors.ts'
import { HttpTransport, sseTransport } from './http-transport.ts'
import { withDigits, withExactIntegers } from './large-integers.ts'
import type { Page } from './list-pages.ts'
import { paramHeaders } from './param-headers.ts'
import { hideListEntries, RAW_ENTRIES } from './raw-lists.ts'

/** The SDK always sets a timer, and this is the longest. The mesh caller's timeout applies through the signal. */
const NO_TIMEOUT_MS = 2 ** 31 - 1
/** A first `npx` or `docker run` has to download the server. */
const START_TIMEOUT_MS = 300_000
const PROBE_TIMEOUT_MS = 10_000
const LIST_DEBOUNCE_MS = 50
/** A server is lost after this many probes in a row were refused or timed out. */
const MAX_FAILED_PROBES = 3
/** A longer line disconnects the child. The margin lets most oversized results fail only their own call. */
const READ_BUFFER_MESSAGES = 8
const RELAYED = new Set<string>([...LISTS, 'completions', 'logging', 'tasks'])
const NOT_JSON = Kind.date | Kind.bytes | Kind.typedArray | Kind.map | Kind.set | Kind.notFinite | Kind.refused

export interface UpstreamOptions {
  readonly server: McpCommandServer | McpUrlServer
  readonly maxBytes: number
  readonly limit: DecodeLimit
  /** For a server behind a URL. */
  readonly fetch: typeof fetch
  onListChanged(list: ListName): void
  /** Receives the child's standard error, and other output that is not a message. */
  onOutput(line: string): void
  /** A new session has replaced an expired one, so the server has forgotten subscriptions and the log level. */
  onSessionRenewed?(): void
}

/** One connection to a hosted MCP server. It is not reused after it is lost. */
export class Upstream {
  readonly #options: UpstreamOptions
  readonly #lost = Promise.withResolvers<never>()
  readonly #guard: JsonGuard
  #client: Client
  #transport: Transport | undefined
  #open = true
  #inFlight = 0
  #failedProbes = 0
  #probing: Promise<void> | undefined
  /** The server came back with other capabilities or another revision than the client has negotiated. */
  #isOutdated = false
  /** The list changes of a 2026 server, if their stream has ended. */
  #endedSubscription: McpSubscription | undefined
  #onIdle = (): void => {}
  #closing: Promise<void> | undefined

  constructor(options: UpstreamOptions) {
    this.#options = options
    this.#guard = responseGuard(options.limit, (line) => options.onOutput(line))
    this.#client = this.#createClient()
    this.lost.catch(() => {})
  }

  /** Rejects with the reason when the connection ends. */
  get lost(): Promise<never> {
    return this.#lost.promise
  }

  get client(): Client {
    return this.#client
  }

  get isOpen(): boolean {
    return this.#open
  }

  /**
   * Tries the 2025 handshake first for a command, because the SDK starts a second child to negotiate. A URL without a
   * type falls back to HTTP+SSE, as MCP recommends.
   */
  async connect(): Promise<void> {
    const { server } = this.#options
    const negotiate = 'url' in server && server.type !== 'sse'
    try {
      await this.#connect(server, negotiate ? 'auto' : 'legacy')
    } catch (error) {
      const trySse = negotiate && server.type === undefined && refusesPost(error)
      if (!trySse && (negotiate || !(error instanceof ProtocolError))) throw this.#exitReason() ?? error
      await this.#transport?.close()
      this.#client = this.#createClient()
      if (!this.#open) return
      if (!trySse) await this.#connect(server, 'auto')
      // If both transports fail, the first error is the one that helps with a wrong URL.
      else await this.#connect({ ...server, type: 'sse' }, 'legacy').catch(() => Promise.reject(error))
    }
    this.#client.onclose = () => this.#fail(this.#exitReason() ?? new Error('The connection closed.'))
    hideListEntries(this.#transport!)
    this.#watch(this.#client.autoOpenedSubscription)
  }

  /** Reads one page of a list, without validating its entries. */
  async listPage(
    method: ListMethod,
    params: object,
    timeout: number,
    signal = new AbortController().signal
  ): Promise<Page> {
    const request = this.#client.request({ method, params: { ...params } }, v.looseObject({}), { timeout, signal })
    const { [RAW_ENTRIES]: items, nextCursor } = await this.#track(request, signal)
    return { items: Array.isArray(items) ? items : [], nextCursor }
  }

  callTool(
    { name, inputSchema }: Tool,
    message: Message,
    signal: AbortSignal,
    onprogress?: (progress: Progress) => void
  ): Promise<unknown> {
    const params = { name, arguments: paramsOf(message), _meta: { ...message.trace } }
    const headers = this.#client.getProtocolEra() === 'modern' ? paramHeaders(inputSchema, params.arguments) : {}
    const options = { signal, headers, timeout: NO_TIMEOUT_MS, ...(onprogress && { onprogress }) }
    return this.#track(this.#client.callTool(params, options), signal).then((result) =>
      withExactIntegers(result, this.#options.limit)
    )
  }

  forward(method: ForwardedMethod, message: Message, signal: AbortSignal): Promise<unknown> {
    const params = { ...paramsOf(message), _meta: { ...message.trace } }
    return this.#track(this.#client.request({ method, params }, { signal, timeout: NO_TIMEOUT_MS }), signal)
  }

  /** Checks a server behind a URL, which has no process or connection whose end would show that it is gone. */
  async probe(): Promise<void> {
    if (!this.#open || !('url' in this.#options.server)) return
    this.#probing ??= this.#probe().finally(() => (this.#probing = undefined))
    await this.#probing
  }

  /** Closes the connection after the calls in flight. A server that takes no new calls may still finish those. */
  async retire(): Promise<void> {
    if (this.#inFlight > 0) await new Promise<void>((resolve) => (this.#onIdle = resolve))
    await this.close()
  }

  /** Ends the session or the child's process group, and fails the calls in flight. Takes a few seconds at most. */
  async close(): Promise<void> {
    this.#fail(new MeshError('ERR_STOPPED', 'The node is stopped.'))
    this.#closing ??= this.#transport?.close().catch(() => {})
    await this.#closing
  }

  async #probe(): Promise<void> {
    const method = this.#client.getProtocolEra() === 'modern' ? 'server/discover' : 'ping'
    const ping = (): Promise<unknown> => this.#client.request({ method }, { timeout: PROBE_TIMEOUT_MS })
    try {
      // One failed connection proves little, because the server may just have closed an idle one.
      await ping().catch((error: unknown) => (error instanceof TypeError ? ping() : Promise.reject(error)))
      this.#failedProbes = 0
    } catch (error) {
      if (this.#provesLoss(error)) return this.#fail(callErrorOf(error))
    }
    if (this.#isOutdated && this.#inFlight === 0) this.#fail(new Error('The server has changed its capabilities.'))
    else await this.#resubscribe()
  }

  #provesLoss(error: unknown): boolean {
    const status = statusOf(error)
    const code = propertyOf(error, 'code')
    const isAnswer = callErrorOf(error) instanceof ProtocolError || code === SdkErrorCode.InvalidResult
    const timedOut = code === SdkErrorCode.RequestTimeout
    if (isAnswer || status === 429 || (timedOut && this.#inFlight > 0)) {
      this.#failedProbes = 0
      return false
    }
    const mayPass = timedOut || status === 401 || status === 403 || (status !== undefined && isTransient(status))
    return !mayPass || ++this.#failedProbes >= MAX_FAILED_PROBES
  }

  #watch(subscription: McpSubscription | undefined): void {
    this.#endedSubscription = undefined
    void subscription?.closed.then(() => (this.#endedSubscription = subscription))
  }

  /** A failure is left to the next probe. */
  async #resubscribe(): Promise<void> {
    const filter = this.#endedSubscription?.honoredFilter
    const subscription = filter && (await this.#client.listen(filter, { timeout: PROBE_TIMEOUT_MS }).catch(() => {}))
    if (!subscription) return
    this.#watch(subscription)
    this.#reportListsChanged()
  }

  #reportListsChanged(): void {
    const capabilities = this.#client.getServerCapabilities()
    for (const list of LISTS) if (capabilities?.[list] !== undefined) this.#options.onListChanged(list)
  }

  #renewed({ capabilities, protocolVersion }: Readonly<Record<string, unknown>>): void {
    const offered = (given: unknown): string[] =>
      Object.keys(given ?? {})
        .filter((key) => RELAYED.has(key))
        .sort()
    this.#isOutdated =
      protocolVersion !== this.#client.getNegotiatedProtocolVersion() ||
      !isDeepStrictEqual(offered(capabilities), offered(this.#client.getServerCapabilities()))
    this.#reportListsChanged()
    this.#options.onSessionRenewed?.()
  }

  #exitReason(): Error | undefined {
    return this.#transport instanceof ChildTransport ? this.#transport.failure : undefined
  }

  #fail(reason: unknown): void {
    this.#open = false
    this.#lost.reject(reason)
  }

  #createClient(): Client {
    const listChanged = Object.fromEntries(
      LISTS.map((list) => [
        list,
        { autoRefresh: false, debounceMs: LIST_DEBOUNCE_MS, onChanged: () => this.#options.onListChanged(list) }
      ])
    )
    return new Client(IMPLEMENTATION, { listChanged })
  }

  #connect(server: McpCommandServer | McpUrlServer, mode: 'auto' | 'legacy'): Promise<void> {
    this.#transport = this.#createTransport(server)
    this.#client.setVersionNegotiation({ mode })
    return this.#client.connect(this.#transport, { timeout: START_TIMEOUT_MS })
  }

  #createTransport(server: McpCommandServer | McpUrlServer): Transport {
    const { limit, onOutput, onListChanged } = this.#options
    const maxBytes = READ_BUFFER_MESSAGES * this.#options.maxBytes
    if (!('url' in server)) return new ChildTransport({ server, maxLineBytes: maxBytes, guard: this.#guard, onOutput })
    const fetch = guardedFetch(this.#options.fetch, maxBytes, limit, this.#guard)
    const endpoint = { url: new URL(server.url), headers: server.headers ?? {}, fetch }
    if (server.type === 'sse') return sseTransport(endpoint)
    return new HttpTransport(endpoint, {
      onRenewed: (greeting) => this.#renewed(greeting),
      onReconnected: () => onListChanged('tools')
    })
  }

  async #track<T>(call: Promise<T>, signal: AbortSignal): Promise<T> {
    this.#inFlight++
    try {
      const result = await call
      this.#failedProbes = 0
      return result
    } catch (error) {
      const isAnswer = error instanceof ProtocolError || statusOf(error) !== undefined
      if (!signal.aborted && !isAnswer) await this.probe()
      throw refusalIn(error) ?? callErrorOf(error)
    } finally {
      if (--this.#inFlight === 0) this.#onIdle()
    }
  }
}

function refusesPost(error: unknown): boolean {
  return error instanceof SdkHttpError && [400, 404, 405].includes(error.status)
}

/** A hosted server does not know the tagged forms, so values that JSON cannot hold are refused. */
function paramsOf({ type, data }: Message): Record<string, unknown> {
  const params = data ?? {}
  if (survey(params) & NOT_JSON) refuse(params, NOT_JSON, 'MCP')
  if (!isJsonObject(params)) throw new MeshError('ERR_VALIDATION', `The data of "${type}" must be an object.`)
  return withDigits(params)
}
