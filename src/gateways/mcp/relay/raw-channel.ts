/** Sends requests past the SDK's client, which validates results and copies messages without their unknown fields. */

import type { JSONRPCMessage, RequestId, Transport } from '@modelcontextprotocol/client'
import { propertyOf } from '../../../../protocols/errors.ts'
import { aborted } from '../../../base/deadline.ts'
import { withDigits } from '../large-integers.ts'
import type { JsonObject, Outcome, RpcMessage } from './frames.ts'

/** Far above the ids of the SDK's client, which shares the transport, and within a 32-bit integer. */
const FIRST_ID = 2 ** 30

export interface RawRequestOptions {
  readonly signal: AbortSignal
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

/** A second user of a connected client's transport. The client keeps the handshake, pings and lists. */
export class RawChannel {
  readonly #transport: Transport
  readonly #isModern: boolean
  readonly #pending = new Map<unknown, Pending>()
  #nextId = FIRST_ID
  #closed = false

  constructor(transport: Transport, isModern: boolean, listener: RawListener) {
    this.#transport = transport
    this.#isModern = isModern
    const { onmessage, onclose } = transport
    transport.onmessage = (message, extra) => {
      const origin = this.#pending.get(propertyOf(extra, 'relatedRequestId'))?.origin
      if (!this.#take(message, origin, listener)) onmessage?.(message, extra)
    }
    transport.onclose = () => {
      this.#closed = true
      onclose?.()
      for (const { reject } of this.#pending.values()) reject(new Error('The connection closed.'))
    }
  }

  /** Resolves with the server's response, whether that is a result or an error. */
  async request({ method, params }: RpcMessage, { signal, headers, origin }: RawRequestOptions): Promise<Outcome> {
    if (signal.aborted) throw aborted(signal)
    if (this.#closed) throw new Error('The connection closed.')
    const id = this.#nextId++
    const pending = { ...Promise.withResolvers<Outcome>(), origin }
    // Over HTTP, a 2026 request is cancelled by closing its stream.
    const stream = this.#isModern && this.#transport.hasPerRequestStream === true ? new AbortController() : undefined
    const cancel = (): void => {
      pending.reject(aborted(signal))
      if (stream !== undefined) stream.abort()
      else this.send({ method: 'notifications/cancelled', params: { requestId: id, reason: String(signal.reason) } })
    }
    this.#pending.set(id, pending)
    signal.addEventListener('abort', cancel)
    try {
      const options = { ...(headers && { headers }), ...(stream && { requestSignal: stream.signal }) }
      this.#transport.send(wireForm({ id, method, params }), options).catch(pending.reject)
      return await pending.promise
    } finally {
      signal.removeEventListener('abort', cancel)
      this.#pending.delete(id)
    }
  }

  /** Sends a notification or a response. A failure also ends the connection or the request that it concerns. */
  send(message: JsonObject): void {
    this.#transport.send(wireForm(message)).catch(() => {})
  }

  #take(message: JSONRPCMessage, origin: object | undefined, listener: RawListener): boolean {
    if (!('method' in message)) {
      const pending = this.#pending.get(Number(message.id))
      pending?.resolve('result' in message ? { result: message.result } : { error: message.error })
      return pending !== undefined
    }
    const { method, params } = message
    if (!('id' in message)) return listener.onNotification({ method, params }, origin)
    if (method === 'ping' || this.#isModern) return false
    listener.onRequest(message.id, { method, params }, origin)
    return true
  }
}

function wireForm(message: JsonObject): JSONRPCMessage {
  return withDigits({ jsonrpc: '2.0', ...message }) as JSONRPCMessage
}
