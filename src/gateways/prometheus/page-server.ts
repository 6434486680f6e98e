/** Minimal HTTP/1.1 server for the metrics page, with optional bearer authentication, and for health probes. */

import { once } from 'node:events'
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import { MeshError } from '../../../protocols/errors.ts'
import { Authenticator } from '../http2/listener/authenticator.ts'
import { type ListenOptions, listen, urlOf } from '../listen.ts'

export interface PageServerOptions extends ListenOptions {
  path: string
  /** The required bearer token, if any. */
  token: string | undefined
  /** Time in ms to send a request, and to read the response. Default 10,000, like Prometheus' `scrape_timeout`. */
  patience?: number | undefined
}

export interface Page {
  readonly type: string
  readonly body: string
}

export interface ProbeResult {
  readonly ok: boolean
  readonly text: string
}

export interface PageServerEvents {
  /** `accept` is the request's Accept header. */
  page(accept: string): Promise<Page>
  /** Answers a health probe, which needs no token. Returns undefined for any other path. */
  probe?(path: string): Promise<ProbeResult | undefined>
  /** Called for a missing or wrong token. */
  refused(address: string, error: MeshError): void
}

const MAX_CONNECTIONS = 64
const TIMEOUT_MS = 10_000
const MAX_HEADERS = 8_192
const PROBE_HEADERS = { 'content-type': 'text/plain', 'cache-control': 'no-store' }
const NO_CERTIFICATE = { authorized: false, getPeerX509Certificate: () => undefined }

/**
 * Disconnects slow clients. Each response closes its connection, so per-address connection limits also limit requests.
 */
export class PageServer {
  readonly #options: PageServerOptions
  readonly #events: PageServerEvents
  readonly #callers: Authenticator
  readonly #timeout: number
  #server: Server | undefined

  constructor(options: PageServerOptions, events: PageServerEvents) {
    const { token, patience = TIMEOUT_MS } = options
    this.#options = options
    this.#events = events
    this.#timeout = patience
    this.#callers = new Authenticator({ tokens: token === undefined ? {} : { token }, anonymous: undefined })
  }

  /** The page's URL, once the server is listening. */
  get url(): string | undefined {
    return urlOf(this.#server, 'http', this.#options.path)
  }

  /** Rejects with the system error if it cannot listen. */
  async start(): Promise<void> {
    const limits = { maxHeaderSize: MAX_HEADERS, headersTimeout: this.#timeout, requestTimeout: this.#timeout }
    const server = createServer({ ...limits, connectionsCheckingInterval: 1_000 }, (request, response) => {
      void this.#answer(request, response)
    })
    server.maxConnections = MAX_CONNECTIONS
    server.timeout = this.#timeout
    this.#server = server
    await listen(server, this.#options)
  }

  async #answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { method = '', url = '', headers, socket } = request
    // A fixed deadline, which reading slowly cannot extend.
    const timer = setTimeout(() => socket.destroy(), this.#timeout).unref()
    response.on('close', () => clearTimeout(timer))
    const path = url.split('?', 1)[0]!
    const probe = await this.#events.probe?.(path)
    if (probe === undefined && path !== this.#options.path) return end(response, 404)
    if (method !== 'GET' && method !== 'HEAD') return end(response, 405, { allow: 'GET, HEAD' })
    if (probe !== undefined) return end(response, probe.ok ? 200 : 503, PROBE_HEADERS, `${probe.text}\n`)
    if (!this.#admits(headers.authorization)) {
      const error = new MeshError('ERR_UNTRUSTED', 'The request has no valid bearer token')
      this.#events.refused(socket.remoteAddress ?? '', error)
      return end(response, 401, { 'www-authenticate': 'Bearer' })
    }
    try {
      const { type, body } = await this.#events.page(headers.accept ?? '')
      end(response, 200, { 'content-type': type }, body)
    } catch (error) {
      end(response, 500, {}, String(error))
    }
  }

  #admits(authorization: string | undefined): boolean {
    return this.#options.token === undefined || this.#callers.nameOf(authorization, NO_CERTIFICATE) !== undefined
  }

  async stop(): Promise<void> {
    const server = this.#server
    if (server?.listening !== true) return
    const closed = once(server, 'close')
    server.close()
    server.closeAllConnections()
    await closed
  }
}

function end(response: ServerResponse, status: number, headers: Record<string, string> = {}, body = ''): void {
  response.writeHead(status, { ...headers, connection: 'close', 'content-length': Buffer.byteLength(body) }).end(body)
}
