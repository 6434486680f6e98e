/** The client connection to a hosted MCP server. */

import type { Readable } from 'node:stream'
import {
  Client,
  type Progress,
  ProtocolError,
  type RequestOptions,
  SdkErrorCode,
  SdkHttpError,
  SSEClientTransport,
  StreamableHTTPClientTransport,
  type Tool,
  type Transport
} from '@modelcontextprotocol/client'
import { StdioClientTransport } from '@modelcontextprotocol/client/stdio'
import type { DecodeLimit } from '../../../protocols/envelope/decoded-size/check.ts'
import { Kind, refuse, survey } from '../../../protocols/envelope/kinds.ts'
import type { Message } from '../../../protocols/envelope/message.ts'
import { MeshError, propertyOf } from '../../../protocols/errors.ts'
import type { JsonGuard } from '../bounded-body.ts'
import { isJsonObject } from '../json-values.ts'
import { guardedFetch, guardLines, refusalIn, responseGuard } from './bounded-input.ts'
import type { McpCommandServer, McpUrlServer } from './config.ts'
import { type ForwardedMethod, IMPLEMENTATION, LISTS, type ListName } from './conventions.ts'
import { withDigits, withExactIntegers } from './large-integers.ts'

/** The SDK always sets a timer, and this is the longest. The mesh caller's timeout applies through the signal. */
const NO_TIMEOUT_MS = 2 ** 31 - 1
/** A first `npx` or `docker run` has to download the server. */
const START_TIMEOUT_MS = 300_000
const PROBE_TIMEOUT_MS = 10_000
const LIST_DEBOUNCE_MS = 50
const MAX_LOG_LINE = 1_000
/** A longer line disconnects the child. The margin lets most oversized results fail only their own call. */
const READ_BUFFER_MESSAGES = 8
const NOT_JSON = Kind.date | Kind.bytes | Kind.typedArray | Kind.map | Kind.set | Kind.notFinite | Kind.refused

export interface UpstreamOptions {
  readonly server: McpCommandServer | McpUrlServer
  readonly maxBytes: number
  readonly limit: DecodeLimit
  /** For a server behind a URL. */
  readonly fetch: typeof fetch
  onListChanged(list: ListName): void
  /** Receives the child's standard error. */
  onOutput(line: string): void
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
      if (!trySse && (negotiate || !(error instanceof ProtocolError))) throw error
      await this.#client.close()
      this.#client = this.#createClient()
      if (!this.#open) return
      if (!trySse) await this.#connect(server, 'auto')
      // If both transports fail, the first error is the one that helps with a wrong URL.
      else await this.#connect({ ...server, type: 'sse' }, 'legacy').catch(() => Promise.reject(error))
    }
    this.#client.onclose = () => this.#fail(new Error('The connection closed.'))
  }

  async listTools(): Promise<Tool[]> {
    if (this.#client.getServerCapabilities()?.tools === undefined) return []
    return (await this.#client.listTools(undefined, { cacheMode: 'refresh', timeout: START_TIMEOUT_MS })).tools
  }

  callTool(message: Message, signal: AbortSignal, onprogress?: (progress: Progress) => void): Promise<unknown> {
    const params = { name: message.type, arguments: paramsOf(message), _meta: { ...message.trace } }
    const options = { signal, timeout: NO_TIMEOUT_MS, ...(onprogress && { onprogress }) }
    return this.#track(this.#client.callTool(params, options), signal).then((result) =>
      withExactIntegers(result, this.#options.limit)
    )
  }

  forward(method: ForwardedMethod, message: Message, signal: AbortSignal): Promise<unknown> {
    const params = { ...paramsOf(message), _meta: { ...message.trace } }
    return this.#track(this.#request(method, params, { signal, timeout: NO_TIMEOUT_MS }), signal)
  }

  /** Checks a server behind a URL, which has no process or connection whose end would show that it is gone. */
  async probe(): Promise<void> {
    if (!this.#open || !('url' in this.#options.server)) return
    const method = this.#client.getProtocolEra() === 'modern' ? 'server/discover' : 'ping'
    try {
      await this.#client.request({ method }, { timeout: PROBE_TIMEOUT_MS })
    } catch (error) {
      const busy = this.#inFlight > 0 && propertyOf(error, 'code') === SdkErrorCode.RequestTimeout
      if (!busy && !(error instanceof ProtocolError)) this.#fail(error)
    }
  }

  /** Closes the child's input, then sends SIGTERM and SIGKILL at intervals of 2 s. */
  async close(): Promise<void> {
    this.#fail(new MeshError('ERR_STOPPED', 'The node is stopped.'))
    this.#closing ??= this.#transport?.close().catch(() => {})
    await this.#closing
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
    const { fetch, maxBytes, limit } = this.#options
    const send = guardedFetch(fetch, READ_BUFFER_MESSAGES * maxBytes, limit, this.#guard)
    this.#transport = 'url' in server ? httpTransport(server, send) : this.#stdioTransport(server)
    this.#client.setVersionNegotiation({ mode })
    return this.#client.connect(this.#transport, { timeout: START_TIMEOUT_MS })
  }

  #stdioTransport({ command, args = [], env = {}, cwd = '.' }: McpCommandServer): Transport {
    const maxBufferSize = READ_BUFFER_MESSAGES * this.#options.maxBytes
    const transport = new StdioClientTransport({ command, args: [...args], env, cwd, stderr: 'pipe', maxBufferSize })
    guardLines(transport, maxBufferSize, this.#guard)
    const stderr = transport.stderr as Readable
    stderr.setEncoding('utf8').on('data', (text: string) => {
      for (const line of text.split(/\r?\n/)) if (line !== '') this.#options.onOutput(line.slice(0, MAX_LOG_LINE))
    })
    return transport
  }

  /** Lists are read to the end here, because a cursor would mean nothing to another member of the pool. */
  #request(method: ForwardedMethod, params: Record<string, unknown>, options: RequestOptions): Promise<unknown> {
    const uncached = { ...options, cacheMode: 'bypass' } as const
    if (method === 'resources/list') return this.#client.listResources(params, uncached)
    if (method === 'resources/templates/list') return this.#client.listResourceTemplates(params, uncached)
    if (method === 'prompts/list') return this.#client.listPrompts(params, uncached)
    return this.#client.request({ method, params }, options)
  }

  async #track<T>(call: Promise<T>, signal: AbortSignal): Promise<T> {
    this.#inFlight++
    try {
      return await call
    } catch (error) {
      if (!signal.aborted && !(error instanceof ProtocolError)) await this.probe()
      throw refusalIn(error) ?? error
    } finally {
      this.#inFlight--
    }
  }
}

function refusesPost(error: unknown): boolean {
  return error instanceof SdkHttpError && [400, 404, 405].includes(error.status)
}

function httpTransport({ type, url, headers = {} }: McpUrlServer, fetch: UpstreamOptions['fetch']): Transport {
  const HttpTransport = type === 'sse' ? SSEClientTransport : StreamableHTTPClientTransport
  return new HttpTransport(new URL(url), { requestInit: { headers }, fetch })
}

/** A hosted server does not know the tagged forms, so values that JSON cannot hold are refused. */
function paramsOf({ type, data }: Message): Record<string, unknown> {
  const params = data ?? {}
  if (survey(params) & NOT_JSON) refuse(params, NOT_JSON, 'MCP')
  if (!isJsonObject(params)) throw new MeshError('ERR_VALIDATION', `The data of "${type}" must be an object.`)
  return withDigits(params)
}
