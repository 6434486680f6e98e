/** Parses HTTP requests into mesh calls. */

import type { Message } from '../../../protocols/envelope/message/message.ts'
import { receivedTrace } from '../../../protocols/envelope/message/trace.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { USER_AGENT } from '../../../protocols/http2/constants.ts'
import { fromBinary, fromHttp } from '../../../protocols/http2/events.ts'
import { fromHeaderValue } from '../../../protocols/http2/header-values.ts'
import { fromPlain, isPlainCall, plainTypeOf } from '../../../protocols/http2/plain.ts'
import { asksReplication, PARAMETERS, parseQuery, parseTime } from '../../../protocols/http2/query.ts'
import type { Clock } from '../../base/ports.ts'
import type { RequestOptions, SendOptions } from '../../messaging/types.ts'
import type { HttpExchange } from './listener/exchange.ts'
import { preferencesOf, publishOptionsOf, requestOptionsOf, sendOptionsOf } from './options.ts'

export type CallKind = 'messages' | 'requests' | 'streams' | 'topic' | 'submit'

/** One send, request or publication that a client asks for. */
export interface HttpCall extends Pick<Message, 'source' | 'data' | 'trace' | 'routing'> {
  readonly options: SendOptions & RequestOptions
}

/** The CloudEvents source of plain calls. */
const PLAIN_SOURCE = '/http'
const OPTIONS_OF = {
  messages: sendOptionsOf,
  submit: sendOptionsOf,
  topic: publishOptionsOf,
  requests: requestOptionsOf,
  streams: requestOptionsOf
}
const NOTHING = new Uint8Array(0)

/** Turns a request into calls, whether it holds CloudEvents or plain data. */
export class CallReader {
  readonly #clock: Clock
  readonly #replicatesIds: boolean
  /** Consecutive requests usually have the same query string. */
  #lastPath = ''
  #lastQuery: HttpCall['options'] = {}

  /** With `replicatesIds`, every call that has an id is replicated. */
  constructor(clock: Clock, replicatesIds = false) {
    this.#clock = clock
    this.#replicatesIds = replicatesIds
  }

  /** Judges by the head of the request. */
  mayReplicate({ path, headers }: HttpExchange): boolean {
    return path.includes('durable=replicated') || (this.#replicatesIds && headers['idempotency-key'] !== undefined)
  }

  /** `body` is undefined if it is streamed. `type` is the one in the path, which only a plain call uses. */
  all(kind: CallKind, exchange: HttpExchange, body: Uint8Array | undefined, type?: string): HttpCall[] {
    const { headers } = exchange
    if (isPlainCall(headers)) return [this.#plain(kind, exchange, body ?? NOTHING, type)]
    const now = this.#clock.now()
    const prefer = preferencesOf(headers)
    const optionsOf = OPTIONS_OF[kind]
    // An event has no attribute for some options of a job, such as its delay.
    let query = kind === 'submit' ? this.#queryOf(kind, exchange.path) : undefined
    // Another mesh expects the guarantees that its sender has chosen.
    const isImplied = this.#replicatesIds && headers['user-agent'] !== USER_AGENT
    // Webhook senders add parameters of their own, so the rest of the query is not read.
    if (kind !== 'submit' && (asksReplication(exchange.path) || isImplied))
      query = kind === 'topic' ? { durable: 'replicated', timeout: prefer.wait } : { durable: 'replicated' }
    const events =
      body === undefined ? [fromBinary(headers, NOTHING, now)] : fromHttp(headers, body, now, exchange.limit)
    return events.map((event) => {
      const { source, data, trace, routing } = event
      return { source, data, trace, routing, options: Object.assign(optionsOf(event, prefer, now), query) }
    })
  }

  one(kind: CallKind, exchange: HttpExchange, body: Uint8Array | undefined, type?: string): HttpCall {
    const calls = this.all(kind, exchange, body, type)
    if (calls.length !== 1) throw new MeshError('ERR_INVALID_MESSAGE', 'A request must contain exactly one event')
    if (calls[0]!.options.type !== undefined) return calls[0]!
    throw new MeshError('ERR_INVALID_MESSAGE', 'A request needs a type. Add ?type=… to the URL, or send a CloudEvent.')
  }

  #queryOf(kind: CallKind, path: string): HttpCall['options'] {
    if (path === this.#lastPath) return this.#lastQuery
    const query: Record<string, unknown> = parseQuery(path, PARAMETERS[kind])
    if (typeof query.at === 'string') query.at = parseTime(query.at)
    if (asksReplication(path)) query.durable = 'replicated'
    // The agent validates the other values.
    this.#lastQuery = query
    this.#lastPath = path
    return query
  }

  #plain(kind: CallKind, { path, headers, limit }: HttpExchange, body: Uint8Array, type?: string): HttpCall {
    const options: HttpCall['options'] = { type, datacontenttype: plainTypeOf(headers, body) }
    Object.assign(options, this.#queryOf(kind, path))
    const { async, wait } = preferencesOf(headers)
    const { traceparent, tracestate, 'idempotency-key': id } = headers
    if (typeof id === 'string') options.id ??= fromHeaderValue('idempotency-key', id)
    if (this.#replicatesIds && options.id !== undefined) options.durable = 'replicated'
    if (wait !== undefined && (kind !== 'topic' || options.durable === 'replicated')) options.timeout ??= wait
    if (async && (kind === 'messages' || kind === 'topic')) options.durable ??= true
    const trace = traceparent === undefined ? undefined : receivedTrace(traceparent, tracestate)
    return { source: PLAIN_SOURCE, data: fromPlain(headers, body, limit), trace, routing: undefined, options }
  }
}
