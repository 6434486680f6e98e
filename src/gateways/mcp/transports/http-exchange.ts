/** One JSON-RPC message over Streamable HTTP, with the stream that answers it. */

import {
  type FetchLike,
  type JSONRPCMessage,
  SdkHttpError,
  StreamableHTTPClientTransport,
  type Transport
} from '@modelcontextprotocol/client'
import { MeshError } from '../../../../protocols/errors.ts'
import { Media } from '../../../../protocols/http2/constants.ts'
import type { BodyBounds } from '../../bounded-body.ts'
import { ExactMessages } from './exact-messages.ts'
import { isTransient } from './http-errors.ts'

/** The delays apply unless the server sets its own with `retry`. */
const RECONNECTION = { initialReconnectionDelay: 1_000, reconnectionDelayGrowFactor: 1.5, maxReconnectionDelay: 30_000 }
const MAX_FAILED_RESUMPTIONS = 4
/** A server may close a stream to make the client poll, so empty streams are tolerated for much longer. */
const MAX_EMPTY_RESUMPTIONS = 30
/** Aborting a stream closes its connection, so the server gets this long to end the stream itself. */
const LINGER_MS = 1_000

export type SendOptions = Parameters<Transport['send']>[1]

export interface HttpEndpoint extends BodyBounds {
  readonly url: URL
  readonly headers: Readonly<Record<string, string>>
  readonly fetch: FetchLike
}

export interface SessionHeaders {
  readonly id?: string | undefined
  readonly protocolVersion?: string | undefined
}

export function sdkTransport(
  endpoint: HttpEndpoint,
  { id, protocolVersion }: SessionHeaders,
  maxRetries = 0,
  receive?: (message: JSONRPCMessage) => void
): StreamableHTTPClientTransport {
  const messages = new ExactMessages(endpoint)
  const transport = new StreamableHTTPClientTransport(endpoint.url, {
    fetch: messages.fetch,
    requestInit: { headers: endpoint.headers },
    reconnectionOptions: { ...RECONNECTION, maxRetries },
    ...(id !== undefined && { sessionId: id }),
    ...(protocolVersion !== undefined && { protocolVersion })
  })
  transport.onmessage = (copy) => receive?.(messages.originalOf(copy))
  return transport
}

/**
 * One request and its response stream. It has an SDK transport of its own, because the SDK does not say which request
 * a broken stream belongs to, and leaves that request waiting.
 */
export class HttpExchange {
  readonly #endpoint: HttpEndpoint
  readonly #transport: StreamableHTTPClientTransport
  readonly #outcome = Promise.withResolvers<void>()
  #response: Response | undefined
  #lastEventId: string | undefined
  #emptyResumptions = 0

  constructor(endpoint: HttpEndpoint, session: SessionHeaders, receive: (message: JSONRPCMessage) => void) {
    this.#endpoint = endpoint
    const fetch: FetchLike = (url, init) => (init?.method === 'GET' ? this.#resume(url, init) : this.#post(url, init))
    this.#transport = sdkTransport({ ...endpoint, fetch }, session, MAX_FAILED_RESUMPTIONS, receive)
    this.#transport.onerror = ({ cause }) => {
      // A stream that exceeds a limit would do so again.
      if (cause instanceof MeshError) this.abort(cause)
    }
  }

  /** The session that the server assigned, if the request was `initialize`. */
  get sessionId(): string | undefined {
    return this.#transport.sessionId
  }

  /** Resolves after `finish()` or `abort()`. Rejects when the response can no longer arrive. */
  run(request: JSONRPCMessage, options: SendOptions, hasOtherStream: boolean): Promise<void> {
    options?.requestSignal?.addEventListener('abort', () => this.abort(), { once: true })
    this.#send(request, options, hasOtherStream).catch((error: unknown) => {
      const retryAfter = this.#response?.headers.get('retry-after')
      if (error instanceof SdkHttpError && retryAfter) Object.assign(error.data, { retryAfter })
      this.abort(error)
    })
    return this.#outcome.promise
  }

  /** The response has arrived. */
  finish(): void {
    this.#outcome.resolve()
    if (this.#isStream()) setTimeout(() => void this.#transport.close(), LINGER_MS).unref()
  }

  abort(error?: unknown): void {
    if (error === undefined) this.#outcome.resolve()
    else this.#outcome.reject(error)
    void this.#transport.close()
  }

  async #send(request: JSONRPCMessage, options: SendOptions, hasOtherStream: boolean): Promise<void> {
    await this.#transport.start()
    await this.#transport.send(request, {
      ...(options?.headers && { headers: options.headers }),
      onresumptiontoken: (id) => {
        if (id !== this.#lastEventId) this.#emptyResumptions = 0
        this.#lastEventId = id
      },
      onRequestStreamEnd: () => this.#outcome.reject(brokenStream())
    })
    // Some servers accept a request with 202 and answer on the session's own stream.
    if (this.#isStream() || (this.#response?.status === 202 && hasOtherStream)) return
    const message = `The MCP server answered with HTTP ${this.#response?.status}, but without a response to the request.`
    this.#outcome.reject(new MeshError('ERR_PROTOCOL', message))
  }

  #isStream(): boolean {
    return this.#response?.headers.get('content-type')?.toLowerCase().includes(Media.events) === true
  }

  async #post(url: string | URL, init: RequestInit | undefined): Promise<Response> {
    this.#response = await this.#endpoint.fetch(url, init)
    return this.#response
  }

  /** The SDK forgets the event id if a resumed stream ends before its first event. */
  async #resume(url: string | URL, init: RequestInit): Promise<Response> {
    if (++this.#emptyResumptions > MAX_EMPTY_RESUMPTIONS) this.abort(brokenStream())
    const headers = new Headers(init.headers)
    if (this.#lastEventId !== undefined) headers.set('last-event-id', this.#lastEventId)
    const response = await this.#endpoint.fetch(url, { ...init, headers })
    if (response.status >= 400 && !isTransient(response.status)) this.abort(brokenStream())
    return response
  }
}

function brokenStream(): MeshError {
  const message = "The MCP server's response stream ended early and could not be resumed. The call may have run."
  return new MeshError('ERR_LINK_CLOSED', message)
}
