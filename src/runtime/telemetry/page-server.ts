import { once } from 'node:events'
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { MeshError } from '../../../protocols/errors.ts'
import { Callers } from '../http2/callers.ts'
import type { Gatekeeper } from '../ports.ts'

export interface PageServerOptions {
  gate: Gatekeeper | undefined
  host: string
  /** 0: the system chooses. */
  port: number
  path: string
  /** What whoever asks has to send; undefined: nothing. */
  token: string | undefined
  /** ms for a client to ask, and to take what it is given. Default 10,000: Prometheus itself gives up then (`scrape_timeout`). */
  patience?: number | undefined
}

export interface Page {
  readonly type: string
  readonly body: string
}

export interface PageServerEvents {
  /** `accept`: the types that whoever asks would take, as HTTP has them. */
  page(accept: string): Promise<Page>
  /** Somebody had no token, or a wrong one. */
  refused(address: string, error: MeshError): void
}

/** Clients at one time. A guess: several Prometheus servers, and people who look. */
const CONNECTIONS = 64
const PATIENCE = 10_000
const MAX_HEADERS = 8_192
const NOBODY = { authorized: false, getPeerX509Certificate: () => undefined }

/**
 * Serves one page over HTTP/1.1. Whoever is slow loses its connection. Each answer takes one, so that the bounds which an address has for its
 * connections are bounds for what it may ask.
 */
export class PageServer {
  readonly #options: PageServerOptions
  readonly #events: PageServerEvents
  readonly #callers: Callers
  readonly #patience: number
  #server: Server | undefined

  constructor(options: PageServerOptions, events: PageServerEvents) {
    const { token, patience = PATIENCE } = options
    this.#options = options
    this.#events = events
    this.#patience = patience
    this.#callers = new Callers({ tokens: token === undefined ? {} : { token }, anonymous: undefined })
  }

  /** Where the page is, once the server listens. */
  get url(): string | undefined {
    const address = this.#server?.address() as AddressInfo | null | undefined
    if (!address) return undefined
    const host = address.family === 'IPv6' ? `[${address.address}]` : address.address
    return `http://${host}:${address.port}${this.#options.path}`
  }

  /** Listens. Rejects with what the system says. */
  async start(): Promise<void> {
    const { gate, host, port } = this.#options
    const limits = { maxHeaderSize: MAX_HEADERS, headersTimeout: this.#patience, requestTimeout: this.#patience }
    const server = createServer({ ...limits, connectionsCheckingInterval: 1_000 }, (request, response) => {
      void this.#answer(request, response)
    })
    server.maxConnections = CONNECTIONS
    server.timeout = this.#patience
    gate?.attend(server)
    server.on('connection', (socket) => gate?.guest(socket))
    this.#server = server
    server.listen({ port, host, exclusive: true })
    await once(server, 'listening')
    // A connection that the system could not hand over, for want of descriptors: nobody else would take the error.
    server.on('error', () => {})
  }

  async #answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { method = '', url = '', headers, socket } = request
    // However slowly it reads, it has come to the end by then.
    const timer = setTimeout(() => socket.destroy(), this.#patience).unref()
    response.on('close', () => clearTimeout(timer))
    if (url.split('?', 1)[0] !== this.#options.path) return end(response, 404)
    if (method !== 'GET' && method !== 'HEAD') return end(response, 405, { allow: 'GET, HEAD' })
    if (!this.#admits(headers.authorization)) {
      this.#events.refused(socket.remoteAddress ?? '', new MeshError('ERR_UNTRUSTED', 'no token that is known here'))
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
    return this.#options.token === undefined || this.#callers.nameOf(authorization, NOBODY) !== undefined
  }

  /** Ends every connection. */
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
