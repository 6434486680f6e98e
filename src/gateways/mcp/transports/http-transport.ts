/** MCP's HTTP transports, with the life cycle of their sessions. */

import {
  type FetchLike,
  type JSONRPCMessage,
  type JSONRPCRequest,
  type RequestId,
  SdkErrorCode,
  SdkHttpError,
  SSEClientTransport,
  SseError,
  type Transport
} from '@modelcontextprotocol/client'
import { MeshError, toRemoteShape } from '../../../../protocols/errors.ts'
import { Media } from '../../../../protocols/http2/constants.ts'
import { withCookies } from '../../cookies.ts'
import { ExactMessages } from './exact-messages.ts'
import { isTransient, isUnknownSession, statusOf } from './http-errors.ts'
import { type HttpEndpoint, HttpExchange, type SendOptions, sdkTransport } from './http-exchange.ts'

/** Some servers end the notification stream at once, every time. */
const RECONNECTION_REPORT_MS = 60_000
const DELETE_TIMEOUT_MS = 2_000
/** For a notification, a response, or the handshake of a new session. */
const SEND_TIMEOUT_MS = 30_000
const INITIALIZED = 'notifications/initialized'
const CANCELLED = 'notifications/cancelled'

export interface SessionEvents {
  /** A new session has replaced an expired one. Receives the server's answer to `initialize`. */
  onRenewed(greeting: Readonly<Record<string, unknown>>): void
  /** The notification stream was interrupted and is open again, so notifications may be missing. */
  onReconnected(): void
}

interface Session {
  /** Has the session's own cookies, so a new session can go to another replica of the server. */
  readonly endpoint: HttpEndpoint
  id?: string | undefined
  protocolVersion?: string | undefined
  /** Holds the stream on which the server sends notifications. */
  listener?: Transport
  isListening?: boolean
  isExpired?: boolean
  readonly requests: Map<RequestId, HttpExchange>
  /** The server's requests that await a response. */
  readonly serverRequests: Set<RequestId>
}

/**
 * Streamable HTTP transport that outlives its sessions. A request that is refused for an unknown session has not run,
 * so it is sent once more in a new session. An old session ends with `DELETE` after its last request.
 */
export class HttpTransport implements Transport {
  readonly hasPerRequestStream = true
  onclose: Transport['onclose']
  onmessage: Transport['onmessage']
  readonly #endpoint: HttpEndpoint
  readonly #events: SessionEvents
  readonly #sessions = new Set<Session>()
  readonly #deletions = new Set<Promise<void>>()
  /** The requests that wait for a new session. A cancellation removes its request. */
  readonly #waiting = new Set<RequestId>()
  #session: Session
  #initialize: JSONRPCRequest | undefined
  #renewal: Promise<void> | undefined
  #closed = false
  readonly #closing = new AbortController()

  constructor(endpoint: HttpEndpoint, events: SessionEvents) {
    this.#endpoint = endpoint
    this.#events = events
    this.#session = this.#createSession()
  }

  get hasSession(): boolean {
    return this.#session.id !== undefined
  }

  async start(): Promise<void> {}

  setProtocolVersion(version: string): void {
    this.#session.protocolVersion = version
  }

  /** For a request, this settles only with the response. The SDK fails the request if it rejects. */
  async send(message: JSONRPCMessage, options?: SendOptions): Promise<void> {
    if (!('method' in message)) return this.#post(this.#sessionThatAsked(message.id), message)
    if ('id' in message) return this.#request(message, options)
    if (message.method === INITIALIZED && this.#session.listener === undefined) return this.#listen(this.#session)
    if (message.method === CANCELLED) return this.#cancel(message, message.params?.requestId as RequestId)
    return this.#post(this.#session, message)
  }

  async close(): Promise<void> {
    if (!this.#closed) {
      this.#closed = true
      this.#closing.abort()
      this.onclose?.()
      for (const session of this.#sessions) this.#end(session)
    }
    await Promise.all(this.#deletions)
  }

  async #request(request: JSONRPCRequest, options: SendOptions): Promise<void> {
    if (request.method === 'initialize') this.#initialize = request
    const session = this.#session
    try {
      if (!session.isExpired) return await this.#exchange(session, request, options)
    } catch (error) {
      if (session.id === undefined || !isUnknownSession(error)) throw error
      session.isExpired = true
    }
    this.#waiting.add(request.id)
    let isWanted: boolean
    try {
      if (this.#session.isExpired) this.#renewal ??= this.#renew().finally(() => (this.#renewal = undefined))
      await this.#renewal
    } finally {
      isWanted = this.#waiting.delete(request.id)
    }
    if (isWanted) await this.#exchange(this.#session, request, options)
  }

  async #exchange(
    session: Session,
    request: JSONRPCRequest,
    options: SendOptions,
    deliver = (message: JSONRPCMessage): void => this.onmessage?.(message, { relatedRequestId: request.id } as object)
  ): Promise<void> {
    if (this.#closed) throw new MeshError('ERR_LINK_CLOSED', 'The connection closed.')
    const exchange = new HttpExchange(session.endpoint, session, (message) => {
      session.id ??= exchange.sessionId
      this.#note(session, message)
      deliver(message)
    })
    session.requests.set(request.id, exchange)
    try {
      await exchange.run(request, options, session.isListening === true)
    } finally {
      session.requests.delete(request.id)
      this.#endIfIdle(session)
    }
  }

  #note(session: Session, message: JSONRPCMessage): void {
    if (!('method' in message)) session.requests.get(message.id!)?.finish()
    else if ('id' in message) session.serverRequests.add(message.id)
    else if (message.method === CANCELLED) session.serverRequests.delete(message.params?.requestId as RequestId)
  }

  #sessionThatAsked(id: RequestId | undefined): Session {
    return [...this.#sessions].find(({ serverRequests }) => serverRequests.delete(id!)) ?? this.#session
  }

  /** A server need not answer a cancelled request, so its stream is closed here. */
  async #cancel(notification: JSONRPCMessage, id: RequestId): Promise<void> {
    if (this.#waiting.delete(id)) return
    const session = [...this.#sessions].find(({ requests }) => requests.has(id)) ?? this.#session
    const posted = this.#post(session, notification)
    const exchange = session.requests.get(id)
    exchange?.finish()
    await posted.finally(() => exchange?.abort())
  }

  async #post(session: Session, message: JSONRPCMessage): Promise<void> {
    const transport = sdkTransport(session.endpoint, session)
    // A result may be large, so it has only the timeout of `fetch`, which follows its progress.
    const requestSignal =
      'result' in message ? AbortSignal.any([this.#closing.signal]) : AbortSignal.timeout(SEND_TIMEOUT_MS)
    await transport.send(message, { requestSignal })
  }

  /** Completes the handshake. The SDK then opens the notification stream, and reopens it whenever it ends. */
  async #listen(session: Session): Promise<void> {
    let attempts = 0
    let reportedAt = -Infinity
    const fetch: FetchLike = async (url, init) => {
      if (init?.method !== 'GET') return session.endpoint.fetch(url, init)
      const isFirst = attempts++ === 0
      const response = await session.endpoint.fetch(url, init).catch(() => new Response(null, { status: 503 }))
      session.isListening = response.ok
      if (response.ok && !isFirst && performance.now() - reportedAt > RECONNECTION_REPORT_MS) {
        reportedAt = performance.now()
        this.#events.onReconnected()
      }
      if (!isFirst || !isTransient(response.status)) return response
      // The SDK never repeats its first attempt, but it does reopen a stream that has ended.
      await response.body?.cancel()
      return new Response('', { headers: { 'content-type': Media.events } })
    }
    session.listener = sdkTransport({ ...this.#endpoint, fetch }, session, Infinity, (message) => {
      this.#note(session, message)
      this.onmessage?.(message)
    })
    await session.listener.start()
    const requestSignal = AbortSignal.timeout(SEND_TIMEOUT_MS)
    await session.listener.send({ jsonrpc: '2.0', method: INITIALIZED }, { requestSignal })
  }

  async #renew(): Promise<void> {
    const session = this.#createSession()
    let greeting: Record<string, unknown> | undefined
    try {
      const options = { requestSignal: AbortSignal.timeout(SEND_TIMEOUT_MS) }
      await this.#exchange(session, this.#initialize!, options, (message) => {
        if ('result' in message) greeting = message.result
      })
      if (typeof greeting?.protocolVersion !== 'string') throw new Error('The server did not accept "initialize".')
      if (this.#closed) throw new Error('The connection closed.')
      session.protocolVersion = greeting.protocolVersion
      await this.#listen(session)
    } catch (cause) {
      this.#end(session)
      const status = statusOf(cause)
      if (status !== undefined && !isUnknownSession(cause)) throw cause
      const message = `The MCP session expired, and a new one failed, so the call did not run. ${toRemoteShape(cause).message}`
      throw new MeshError('ERR_LINK_CLOSED', message, { cause })
    }
    const expired = this.#session
    this.#session = session
    this.#endIfIdle(expired)
    this.#events.onRenewed(greeting)
  }

  #createSession(): Session {
    const { url, fetch } = this.#endpoint
    const endpoint = { ...this.#endpoint, fetch: withCookies(fetch, url) }
    const session: Session = { endpoint, requests: new Map(), serverRequests: new Set() }
    this.#sessions.add(session)
    return session
  }

  #endIfIdle(session: Session): void {
    if (session.isExpired && session !== this.#session && session.requests.size === 0) this.#end(session)
  }

  /** Also deletes an expired session, because the 404 may have come from the wrong replica of the server. */
  #end(session: Session): void {
    if (!this.#sessions.delete(session)) return
    void session.listener?.close()
    for (const exchange of session.requests.values()) {
      session.id ??= exchange.sessionId
      exchange.abort()
    }
    const signal = AbortSignal.timeout(DELETE_TIMEOUT_MS)
    const fetch: FetchLike = (url, init) => session.endpoint.fetch(url, { ...init, signal })
    const deletion: Promise<void> = sdkTransport({ ...this.#endpoint, fetch }, session)
      .terminateSession()
      .catch(() => {})
      .finally(() => this.#deletions.delete(deletion))
    this.#deletions.add(deletion)
  }
}

/**
 * The older HTTP+SSE transport. Its session is its stream, so the transport closes when the stream ends. The SDK would
 * continue in a new session that was never initialized, and leave the requests in flight waiting.
 */
export function sseTransport(endpoint: HttpEndpoint): Transport {
  const { url, headers } = endpoint
  const messages = new ExactMessages({ ...endpoint, fetch: withCookies(endpoint.fetch, url) })
  const fetch: FetchLike = async (input, init) => {
    const response = await messages.fetch(input, init)
    if (init?.method !== 'POST' || response.status < 400) return response
    const { status } = response
    const data = { status, text: await response.text(), retryAfter: response.headers.get('retry-after') }
    throw new SdkHttpError(SdkErrorCode.ClientHttpNotImplemented, `The server answered with HTTP ${status}.`, data)
  }
  const sse = new SSEClientTransport(url, { requestInit: { headers }, fetch })
  const transport: Transport = {
    start: () => sse.start(),
    send: (message) => sse.send(message),
    close: () => sse.close(),
    setProtocolVersion: (version) => sse.setProtocolVersion(version)
  }
  sse.onmessage = (copy) => transport.onmessage?.(messages.originalOf(copy))
  sse.onclose = () => transport.onclose?.()
  sse.onerror = (error) => {
    // The event source schedules its reconnection after it reports the error.
    if (error instanceof SseError) queueMicrotask(() => void sse.close())
  }
  return transport
}
