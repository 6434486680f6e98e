/** Parses HTTP requests into mesh calls. */

import type { Message } from '../../../protocols/envelope/message.ts'
import { receivedTrace } from '../../../protocols/envelope/trace.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { fromBinary, fromHttp } from '../../../protocols/http2/events.ts'
import { fromHeaderValue } from '../../../protocols/http2/header-values.ts'
import { fromPlain, isPlainCall, plainTypeOf } from '../../../protocols/http2/plain.ts'
import { PARAMETERS, parseQuery } from '../../../protocols/http2/query.ts'
import type { Clock } from '../../base/ports.ts'
import type { RequestOptions, SendOptions } from '../../messaging/types.ts'
import type { HttpExchange } from './exchange.ts'
import { preferencesOf, publishOptionsOf, requestOptionsOf, sendOptionsOf } from './options.ts'

export interface CallRoute {
  readonly kind: 'messages' | 'requests' | 'streams' | 'topic'
  readonly type?: string
}

/** One send, request or publication that a client asks for. */
export interface HttpCall extends Pick<Message, 'source' | 'data' | 'trace' | 'routing'> {
  readonly options: SendOptions & RequestOptions
}

/** The CloudEvents source of plain calls. */
const PLAIN_SOURCE = '/http'
const NOTHING = new Uint8Array(0)

/** Turns a request into calls, whether it holds CloudEvents or plain data. */
export class CallReader {
  readonly #clock: Clock
  /** Consecutive requests usually have the same query string. */
  #lastPath = ''
  #lastQuery: HttpCall['options'] = {}

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** `body` is undefined if it is streamed. */
  all(route: CallRoute, exchange: HttpExchange, body: Uint8Array | undefined): HttpCall[] {
    const { headers } = exchange
    if (isPlainCall(headers)) return [this.#plain(route, exchange, body ?? NOTHING)]
    const now = this.#clock.now()
    const prefer = preferencesOf(headers)
    const { kind } = route
    const optionsOf = kind === 'messages' ? sendOptionsOf : kind === 'topic' ? publishOptionsOf : requestOptionsOf
    const events =
      body === undefined ? [fromBinary(headers, NOTHING, now)] : fromHttp(headers, body, now, exchange.limit)
    return events.map((event) => {
      const { source, data, trace, routing } = event
      return { source, data, trace, routing, options: optionsOf(event, prefer, now) }
    })
  }

  one(route: CallRoute, exchange: HttpExchange, body: Uint8Array | undefined): HttpCall {
    const calls = this.all(route, exchange, body)
    if (calls.length !== 1) throw new MeshError('ERR_INVALID_MESSAGE', 'A request must contain exactly one event')
    if (calls[0]!.options.type !== undefined) return calls[0]!
    throw new MeshError('ERR_INVALID_MESSAGE', 'A request needs a type. Add ?type=… to the URL, or send a CloudEvent.')
  }

  #plain({ kind, type }: CallRoute, { path, headers, limit }: HttpExchange, body: Uint8Array): HttpCall {
    if (path !== this.#lastPath) {
      // The agent validates the values.
      this.#lastQuery = parseQuery(path, PARAMETERS[kind]) as HttpCall['options']
      this.#lastPath = path
    }
    const options: HttpCall['options'] = { type, datacontenttype: plainTypeOf(headers, body) }
    Object.assign(options, this.#lastQuery)
    const { async, wait } = preferencesOf(headers)
    const { traceparent, tracestate, 'idempotency-key': id } = headers
    if (typeof id === 'string') options.id ??= fromHeaderValue(id)
    if (wait !== undefined && kind !== 'topic') options.timeout ??= wait
    if (async && (kind === 'messages' || kind === 'topic')) options.durable = true
    const trace = traceparent === undefined ? undefined : receivedTrace(traceparent, tracestate)
    return { source: PLAIN_SOURCE, data: fromPlain(headers, body, limit), trace, routing: undefined, options }
  }
}
