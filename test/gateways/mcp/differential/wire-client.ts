/** An MCP client of both revisions that records every message unchanged. */

import { Readable, type Writable } from 'node:stream'
import { INFO } from '../kit.ts'
import { type Json, linesOf, parse, type Revision, SPEC, stringify } from './wire.ts'

export type Endpoint = URL | { readonly input: Writable; readonly output: Readable }
/** Returns `{ result }` or `{ error }` for a request from the server. */
export type Answer = (request: Json) => Json

/** What the client received for one request. */
export interface Exchange {
  /** `{ result }` or `{ error }` */
  response: Json
  /** The server's requests, which the 2026 revision embeds in results. */
  requests: Json[]
  notifications: Json[]
}

export interface WireClientOptions {
  readonly revision: Revision
  readonly capabilities: Json
  readonly logLevel: string
}

/** Sends one request at a time, so every message from the server belongs to the latest exchange. */
export class WireClient implements Disposable {
  readonly #endpoint: Endpoint
  readonly #options: WireClientOptions
  readonly #closed = new AbortController()
  readonly #pending = new Map<unknown, PromiseWithResolvers<Json>>()
  #exchange: Exchange = { response: {}, requests: [], notifications: [] }
  #session: string | null = null
  #lastId = 0
  answer: Answer = () => ({ error: { code: -32601, message: 'No answer' } })

  constructor(endpoint: Endpoint, options: WireClientOptions) {
    this.#endpoint = endpoint
    this.#options = options
    if (!(endpoint instanceof URL)) void this.#read(linesOf(endpoint.output))
  }

  get #isModern(): boolean {
    return this.#options.revision === '2026-07-28'
  }

  /** Returns the result of `initialize` or `server/discover`. */
  async connect(): Promise<Json> {
    if (this.#isModern) return (await this.#call('server/discover', {})).result
    const { revision, capabilities, logLevel } = this.#options
    const { result } = await this.#call('initialize', { protocolVersion: revision, capabilities, clientInfo: INFO })
    await this.#send({ method: 'notifications/initialized' })
    if (this.#session !== null) await this.#fetch('GET', {})
    if (result.capabilities.logging) await this.#call('logging/setLevel', { level: logLevel })
    return result
  }

  /** Notifications that arrive after the response are added to the exchange until the next one starts. */
  async exchange(method: string, params: Json = {}): Promise<Exchange> {
    const exchange: Exchange = { response: {}, requests: [], notifications: [] }
    this.#exchange = exchange
    exchange.response = await this.#call(method, params)
    while (exchange.response.result?.resultType === 'input_required') {
      const { inputRequests = {}, requestState } = exchange.response.result
      const answers = Object.entries<Json>(inputRequests).map(([key, request]) => [key, this.#answer(request).result])
      exchange.response = await this.#call(method, {
        ...params,
        inputResponses: Object.fromEntries(answers),
        requestState
      })
    }
    return exchange
  }

  [Symbol.dispose](): void {
    this.#closed.abort()
    if (!(this.#endpoint instanceof URL)) this.#endpoint.input.end()
  }

  async #call(method: string, params: Json): Promise<Json> {
    const id = ++this.#lastId
    const pending = Promise.withResolvers<Json>()
    this.#pending.set(id, pending)
    const { revision, capabilities, logLevel } = this.#options
    const _meta = {
      ...params._meta,
      [`${SPEC}protocolVersion`]: revision,
      [`${SPEC}clientInfo`]: INFO,
      [`${SPEC}clientCapabilities`]: capabilities,
      [`${SPEC}logLevel`]: logLevel
    }
    this.#send({ id, method, params: this.#isModern ? { ...params, _meta } : params }).catch(pending.reject)
    return pending.promise.finally(() => this.#pending.delete(id))
  }

  async #send(message: Json): Promise<void> {
    const body = stringify({ jsonrpc: '2.0', ...message })
    if (!(this.#endpoint instanceof URL)) return void this.#endpoint.input.write(`${body}\n`)
    const name = message.params?.name ?? message.params?.uri
    const routing = { 'mcp-method': message.method, ...(name !== undefined && { 'mcp-name': name }) }
    await this.#fetch('POST', { 'content-type': 'application/json', ...(this.#isModern && routing) }, body)
  }

  async #fetch(method: string, given: Json, body: string | null = null): Promise<void> {
    const headers = {
      ...given,
      accept: 'application/json, text/event-stream',
      'mcp-protocol-version': this.#options.revision,
      ...(this.#session !== null && { 'mcp-session-id': this.#session })
    }
    const response = await fetch(this.#endpoint as URL, { method, headers, body, signal: this.#closed.signal })
    this.#session ??= response.headers.get('mcp-session-id')
    if (response.headers.get('content-type')?.startsWith('text/event-stream')) {
      const lines = Readable.from(linesOf(Readable.fromWeb(response.body as never)))
      return void this.#read(lines.filter((line) => /^data: ?\{/.test(line)).map((line) => line.slice(5)))
    }
    const text = await response.text()
    if (method !== 'POST' || text === '') return
    if (!this.#pending.has(parse(text).id)) throw new Error(`HTTP ${response.status}: ${text}`)
    this.#receive(parse(text))
  }

  async #read(lines: AsyncIterable<string>): Promise<void> {
    try {
      for await (const line of lines) this.#receive(parse(line))
    } catch (error) {
      this.#fail(error)
    }
  }

  #receive({ jsonrpc: _version, id, ...message }: Json): void {
    if (id === null) this.#fail(new Error(stringify(message)))
    else if (message.method === undefined) this.#pending.get(id)?.resolve(message)
    else if (id === undefined) this.#exchange.notifications.push(message)
    else this.#send({ id, ...this.#answer(message) }).catch((error) => this.#fail(error))
  }

  #answer(request: Json): Json {
    this.#exchange.requests.push(request)
    return this.answer(request)
  }

  #fail(error: unknown): void {
    for (const { reject } of this.#pending.values()) reject(error)
  }
}
