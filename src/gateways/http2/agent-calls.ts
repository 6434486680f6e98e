/** Turns HTTP requests into sends, requests, publications and submissions. */

import { MeshError, propertyOf } from '../../../protocols/errors.ts'
import { Media } from '../../../protocols/http2/constants.ts'
import { gridValidationResponse, isGridValidation } from '../../../protocols/http2/event-grid.ts'
import { type EventContent, modeOf, replyToHttp, toHttp } from '../../../protocols/http2/events.ts'
import { isPlainCall, toPlain } from '../../../protocols/http2/plain.ts'
import { problemOf } from '../../../protocols/http2/problem.ts'
import { jobPath } from '../../../protocols/http2/replicated-jobs.ts'
import { Cancellation } from '../../base/cancellation.ts'
import type { PublishOptions } from '../../pubsub/common/types.ts'
import type { GatewayComponents } from '../gateway.ts'
import { type CallKind, CallReader, type HttpCall } from './call-reader.ts'
import { inTrace } from './in-trace.ts'
import type { HttpExchange, ResponseHeaders } from './listener/exchange.ts'
import { targetOf } from './options.ts'
import type { ProxyAgents } from './proxy-agents.ts'
import type { PublicUrl } from './public-url.ts'
import { jobIdOf, requestAsJob } from './replicated/calls.ts'
import type { JobRoutes } from './replicated/job-routes.ts'
import { acceptsEvents, StreamingRequests } from './streaming-requests.ts'

const JSON_BODY = { 'content-type': Media.json }

export interface AgentCallsOptions {
  readonly proxies: ProxyAgents
  readonly jobs: JobRoutes
  readonly publicUrl: PublicUrl
  readonly maxBytes: number
  /** Every call that has an id is replicated. */
  readonly replicatesIds: boolean
}

/** The receipt for a replicated job. */
interface Submission {
  agent: string
  id: string
  status: string
  state: string | undefined
  location: string
}

function locationOf({ location }: Submission): ResponseHeaders {
  return { ...JSON_BODY, location }
}

/** Rethrows an error. The advice of `ERR_NO_DATA_DIR` names an option of the API, so it is replaced with a route. */
function adviseReplication(cause: unknown, kind: CallKind): never {
  if (propertyOf(cause, 'code') !== 'ERR_NO_DATA_DIR') throw cause
  const advice = `add ?durable=replicated${kind === 'topic' ? '' : ', or post it to /replicated/jobs/{agent}'}`
  const problem = '"prefer: respond-async" needs a node with a dataDir'
  throw new MeshError('ERR_NO_DATA_DIR', `${problem}. To store the message on the control plane, ${advice}.`, { cause })
}

/** Each call runs through a proxy agent named after the authenticated caller. `type` is the one in the path. */
export class AgentCalls {
  readonly #components: GatewayComponents
  readonly #proxies: ProxyAgents
  readonly #jobs: JobRoutes
  readonly #publicUrl: PublicUrl
  readonly #maxBytes: number
  readonly #reader: CallReader
  readonly #streaming: StreamingRequests

  constructor(components: GatewayComponents, { proxies, jobs, publicUrl, maxBytes, replicatesIds }: AgentCallsOptions) {
    this.#components = components
    this.#proxies = proxies
    this.#jobs = jobs
    this.#publicUrl = publicUrl
    this.#maxBytes = maxBytes
    this.#reader = new CallReader(components.clock, replicatesIds)
    this.#streaming = new StreamingRequests(components, proxies, maxBytes)
  }

  mayReplicate(exchange: HttpExchange): boolean {
    return this.#reader.mayReplicate(exchange)
  }

  request(exchange: HttpExchange, caller: string, agent: string, type?: string): Promise<void> {
    if (acceptsEvents(exchange)) return this.#streaming.answer('requests', exchange, caller, agent, type)
    return this.#request(exchange, caller, agent, type)
  }

  stream(exchange: HttpExchange, caller: string, agent: string, type?: string): Promise<void> {
    return this.#streaming.answer('streams', exchange, caller, agent, type)
  }

  send(exchange: HttpExchange, caller: string, agent: string, type?: string): Promise<void> {
    return this.#each('messages', exchange, type, (call) => this.#send(exchange, caller, agent, call))
  }

  publish(exchange: HttpExchange, caller: string, topic: string): Promise<void> {
    return this.#each('topic', exchange, undefined, (call) => this.#publish(caller, topic, call))
  }

  submit(exchange: HttpExchange, caller: string, agent: string): Promise<void> {
    return this.#each('submit', exchange, undefined, (call) => this.#submit(exchange, caller, agent, call), locationOf)
  }

  async #request(exchange: HttpExchange, caller: string, agent: string, type?: string): Promise<void> {
    const { headers } = exchange
    const call = this.#reader.one('requests', exchange, await exchange.body(this.#maxBytes), type)
    const departure = new Cancellation()
    exchange.onGone = () => departure.abort(new Error('The client disconnected'))
    call.options.signal = departure as unknown as AbortSignal
    const proxy = this.#proxies.as(caller, call.source)
    const reply = await (call.options.durable === 'replicated'
      ? this.#jobs.run(exchange, caller, (job) => requestAsJob(this.#components, job, proxy, agent, call))
      : inTrace(call, () => proxy.request(targetOf(agent, call), call.data, call.options)))
    let response: EventContent
    if (headers.accept?.includes(Media.event) || modeOf(headers) === 'structured')
      response = toHttp(reply, 'structured')
    else response = isPlainCall(headers) ? toPlain(reply.data) : replyToHttp(reply, call.trace !== undefined)
    exchange.answer(200, response.headers, response.body)
  }

  #send(exchange: HttpExchange, caller: string, agent: string, call: HttpCall): Promise<unknown> {
    const { source, data, options } = call
    if (options.durable !== 'replicated')
      return this.#proxies.as(caller, source).send(targetOf(agent, call), data, options)
    const job = { ...call, options: { ...options, id: jobIdOf(caller, call) } }
    return this.#submit(exchange, caller, agent, job).then((receipt) => ({ ...receipt, id: options.id ?? receipt.id }))
  }

  async #publish(caller: string, topic: string, { source, data, options }: HttpCall): Promise<unknown> {
    const publish = () => this.#proxies.as(caller, source).publish(topic, data, options as PublishOptions)
    const { id, type, durable } = options
    if (id === undefined) return publish()
    // An earlier publication that was not replicated must not count as stored.
    const scope = [durable === 'replicated' ? 'replicate' : 'publish', caller, source, topic]
    const result = await this.#components.actions.once(scope, id, [type, data], publish)
    return result === undefined || result.duplicate ? { id, topic, status: 'duplicate' } : result
  }

  async #submit(exchange: HttpExchange, caller: string, agent: string, call: HttpCall): Promise<Submission> {
    const options = { ...call.options, durable: 'replicated' } as const
    const proxy = this.#proxies.as(caller, call.source)
    const { id, status, state } = await proxy.send(targetOf(agent, call), call.data, options)
    return { agent, id, status, state, location: this.#publicUrl.prefixOf(exchange) + jobPath(agent, id) }
  }

  /** Responds 202 with a receipt per event, or 207 with each event's outcome if part of a batch failed. */
  async #each<T>(
    kind: CallKind,
    exchange: HttpExchange,
    type: string | undefined,
    take: (call: HttpCall) => Promise<T>,
    headersOf?: (receipt: T) => ResponseHeaders
  ): Promise<void> {
    const { headers } = exchange
    const content = await exchange.body(this.#maxBytes)
    if (isGridValidation(headers) && isPlainCall(headers)) {
      exchange.answer(200, JSON_BODY, gridValidationResponse(content, exchange.limit))
      return
    }
    const calls = this.#reader.all(kind, exchange, content, type)
    const taken = calls.map((call) => {
      const receipt = inTrace(call, () => take(call))
      return call.options.durable === true ? receipt.catch((error: unknown) => adviseReplication(error, kind)) : receipt
    })
    if (modeOf(headers) !== 'batch') {
      const receipt = await taken[0]!
      exchange.answer(202, headersOf?.(receipt) ?? JSON_BODY, JSON.stringify(receipt))
      return
    }
    const ends = await Promise.allSettled(taken)
    const body = ends.map((end) => (end.status === 'fulfilled' ? end.value : problemOf(end.reason)))
    exchange.answer(ends.every(({ status }) => status === 'fulfilled') ? 202 : 207, JSON_BODY, JSON.stringify(body))
  }
}
