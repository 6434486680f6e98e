/** Speaks plain JSON-RPC with a hosted server, because the SDK's client validates and alters what it passes on. */

import type { JSONRPCMessage, RequestId, Transport } from '@modelcontextprotocol/client'
import { MeshError, propertyOf } from '../../../../protocols/errors.ts'
import { aborted } from '../../../base/deadline.ts'
import { withDigits } from '../large-integers.ts'
import type { JsonObject, Outcome, RpcMessage } from './frames.ts'

/** Far above the ids of the SDK's client, which shares the connection, and within a 32-bit integer. */
const FIRST_ID = 2 ** 30

export interface RawRequestOptions {
  readonly signal?: AbortSignal | undefined
  /** In ms. Default: none. */
  readonly timeout?: number
  readonly headers?: Readonly<Record<string, string>> | undefined
  /** Is passed to the listener with each message that arrives on this request's own stream. */
  readonly origin?: object | undefined
}

export interface RawListener {
  onRequest(id: RequestId, request: RpcMessage, origin: object | undefined): void
  /** Returns false to leave the notification to the SDK's client. */
  onNotification(notification: RpcMessage, origin: object | undefined): boolean
}

interface Pending extends PromiseWithResolvers<Outcome> {
  readonly origin: object | undefined
}

export interface RawChannelOptions {
  /** Gives the form in which any message is sent. */
  filter(message: JSONRPCMessage): JSONRPCMessage
  /** The server has sent a response or a request. */
  onAnswer(): void
}

/**
 * The only user of a connection's transport. It is itself the transport of the SDK's client, which does the handshake,
 * the pings and the subscriptions of revision 2026, and which gets only the messages that the listener leaves.
 */
export class RawChannel implements Transport {
  onclose: Transport['onclose']
  onmessage: Transport['onmessage']
  readonly hasPerRequestStream: boolean
  readonly #transport: Transport
  readonly #options: RawChannelOptions
  readonly #pending = new Map<unknown, Pending>()
  #listener: RawListener | undefined
  #isModern = false
  #nextId = FIRST_ID
  #closed = false

  constructor(transport: Transport, options: RawChannelOptions) {
    this.#transport = transport
    this.#options = options
    this.hasPerRequestStream = transport.hasPerRequestStream === true
    transport.onmessage = (message, extra) => {
      if ('id' in message) options.onAnswer()
      const origin = this.#pending.get(propertyOf(extra, 'relatedRequestId'))?.origin
      if (!this.#take(message, origin)) this.onmessage?.(message, extra)
    }
    transport.onclose = () => {
      this.#closed = true
      this.onclose?.()
      for (const { reject } of this.#pending.values()) reject(new Error('The connection closed.'))
    }
  }

  start(): Promise<void> {
    return this.#transport.start()
  }

  close(): Promise<void> {
    return this.#transport.close()
  }

  setProtocolVersion(version: string): void {
    this.#transport.setProtocolVersion?.(version)
  }

  /** Call this after the handshake. */
  listen(listener: RawListener, isModern: boolean): void {
    this.#listener = listener
    this.#isModern = isModern
  }

  send(message: JsonObject, options?: Parameters<Transport['send']>[1]): Promise<void> {
    const full = withDigits({ jsonrpc: '2.0', ...message }) as JSONRPCMessage
    return this.#transport.send(this.#options.filter(full), options)
  }

  /** Sends a notification or a response. A failure also ends the connection or the request that it concerns. */
  post(message: JsonObject): void {
    this.send(message).catch(() => {})
  }

  /** Resolves with the server's response, whether that is a result or an error. */
  async request({ method, params }: RpcMessage, options: RawRequestOptions): Promise<Outcome> {
    const { signal, timeout, headers, origin } = options
    if (signal?.aborted) throw aborted(signal)
    if (this.#closed) throw new Error('The connection closed.')
    const id = this.#nextId++
    const pending = { ...Promise.withResolvers<Outcome>(), origin }
    // Over HTTP, a 2026 request is cancelled by closing its stream.
    const stream = this.#isModern && this.hasPerRequestStream ? new AbortController() : undefined
    const cancel = (error: MeshError): void => {
      pending.reject(error)
      if (stream !== undefined) stream.abort()
      else
        this.post({
          method: 'notifications/cancelled',
          params: { requestId: id, reason: String(error.cause ?? error) }
        })
    }
    const abort = (): void => cancel(aborted(signal!))
    const expire = (): void => cancel(new MeshError('ERR_TIMEOUT', `${method} timed out after ${timeout} ms.`))
    const timer = timeout === undefined ? undefined : setTimeout(expire, timeout)
    this.#pending.set(id, pending)
    signal?.addEventListener('abort', abort)
    try {
      const sending = { ...(headers && { headers }), ...(stream && { requestSignal: stream.signal }) }
      this.send({ id, method, params }, sending).catch(pending.reject)
      return await pending.promise
    } finally {
      clearTimeout(timer)
      signal?.removeEventListener('abort', abort)
      this.#pending.delete(id)
    }
  }

  #take(message: JSONRPCMessage, origin: object | undefined): boolean {
    if (this.#listener === undefined) return false
    if (!('method' in message)) {
      const pending = this.#pending.get(Number(message.id))
      pending?.resolve('result' in message ? { result: message.result } : { error: message.error })
      return pending !== undefined
    }
    const { method, params } = message
    if (!('id' in message)) return this.#listener.onNotification({ method, params }, origin)
    if (method === 'ping' || this.#isModern) return false
    this.#listener.onRequest(message.id, { method, params }, origin)
    return true
  }
}
