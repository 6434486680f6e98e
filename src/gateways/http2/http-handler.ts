/** Routes the HTTP gateway's requests and turns them into sends, requests, publications and subscriptions. */

import type { Message } from '../../../protocols/envelope/message.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { Media } from '../../../protocols/http2/constants.ts'
import { fromHttp, modeOf, replyToHttp, toHttp } from '../../../protocols/http2/events.ts'
import { type Problem, problemOf } from '../../../protocols/http2/problem.ts'
import { type Resource, resourceOf } from '../../../protocols/http2/resources.ts'
import type { Agent } from '../../agent/agent.ts'
import { Cancellation } from '../../base/cancellation.ts'
import { CallsInFlight } from '../calls-in-flight.ts'
import type { GatewayComponents } from '../gateway.ts'
import type { RefusalReporter } from '../refusal-reporter.ts'
import { AgentListing } from './agent-listing.ts'
import { BrowserGuard } from './browser-guard.ts'
import type { HttpExchange } from './exchange.ts'
import { inTrace } from './in-trace.ts'
import { type HttpMount, isMountedAt, serveMount } from './mount.ts'
import {
  type Preferences,
  preferencesOf,
  publishOptionsOf,
  requestOptionsOf,
  sendOptionsOf,
  targetOf
} from './options.ts'
import { ProxyAgents } from './proxy-agents.ts'
import { SseSubscription } from './sse-subscription.ts'
import { StreamingRequests } from './streaming-requests.ts'

/** Allowed methods by resource. */
const TOPIC = ['GET', 'POST']
const AGENT = ['POST']
const STATE = ['GET', 'HEAD']
const JSON_BODY = { 'content-type': Media.json }
const PLAIN = { 'accept-encoding': 'identity' }
/** Limits of the cache of parsed paths. */
const MAX_CACHED_PATHS = 4_096
const MAX_CACHED_PATH_LENGTH = 256

export interface HttpHandlerOptions {
  /** Limits one body or one stream element. */
  maxBytes: number
  /** Requires a loopback name in the Host header. */
  loopbackOnly: boolean
  mounts: readonly HttpMount[]
}

/** Each request runs through a proxy agent named after the authenticated caller. */
export class HttpHandler {
  readonly #components: GatewayComponents
  readonly #refusals: RefusalReporter
  readonly #proxies: ProxyAgents
  readonly #streaming: StreamingRequests
  readonly #listing: AgentListing
  readonly #maxBytes: number
  readonly #calls = new CallsInFlight()
  readonly #callEnded = (): void => this.#calls.end()
  readonly #paths = new Map<string, Resource>()
  readonly #guard: BrowserGuard
  readonly #mounts: readonly HttpMount[]

  constructor(
    components: GatewayComponents,
    refusals: RefusalReporter,
    { maxBytes, loopbackOnly, mounts }: HttpHandlerOptions
  ) {
    this.#guard = new BrowserGuard(loopbackOnly)
    this.#mounts = mounts
    this.#components = components
    this.#refusals = refusals
    this.#proxies = new ProxyAgents(components)
    this.#maxBytes = maxBytes
    this.#listing = new AgentListing(components)
    this.#streaming = new StreamingRequests(components.clock, this.#proxies, maxBytes)
  }

  readonly asked = (exchange: HttpExchange): void => {
    try {
      this.#answer(exchange)?.catch((error: unknown) => refuse(exchange, problemOf(error)))
    } catch (error) {
      refuse(exchange, problemOf(error))
    }
  }

  /** Event streams and waits for the list of agents never end by themselves, so a drain does not wait for them. */
  drain(): Promise<void> {
    this.#listing.withdraw()
    return this.#calls.drain()
  }

  #answer(exchange: HttpExchange): Promise<void> | undefined {
    const { method, path } = exchange
    const forbidden = this.#guard.check(exchange)
    if (forbidden !== undefined) return this.#refuseClient(exchange, forbidden)
    const resource = this.#resourceOf(path)
    if (resource === undefined) return this.#answerMounted(exchange)
    const allowed = resource.kind === 'topic' ? TOPIC : 'agent' in resource ? AGENT : STATE
    if (!allowed.includes(method)) {
      const allow = allowed.join(', ')
      return refuse(exchange, usageProblem(405, `${path} accepts only ${allow}`), { allow })
    }
    if (resource.kind === 'health') {
      this.#calls.assertAccepting()
      exchange.answer(200, JSON_BODY, JSON.stringify({ status: 'ok' }))
      return undefined
    }
    const caller = this.#admit(exchange)
    if (caller === undefined) return undefined
    if (resource.kind === 'agents') return void this.#listing.answer(exchange)
    if (resource.kind === 'topic' && method === 'GET')
      return new SseSubscription(this.#components, exchange, resource.topic).run(caller)
    this.#count(exchange)
    switch (resource.kind) {
      case 'requests':
        return this.#request(exchange, caller, resource.agent)
      case 'messages':
        return this.#each(exchange, caller, (proxy, event, prefer, now) =>
          proxy.send(targetOf(resource.agent, event), event.data, sendOptionsOf(event, prefer, now))
        )
      case 'topic':
        return this.#each(exchange, caller, (proxy, event, { async }, now) =>
          proxy.publish(resource.topic, event.data, { ...publishOptionsOf(event, now), durable: async })
        )
      case 'streams':
        return this.#streaming.answer(exchange, caller, resource.agent)
    }
  }

  #answerMounted(exchange: HttpExchange): Promise<void> | undefined {
    const { method, path } = exchange
    const mount = this.#mounts.find((each) => isMountedAt(each, path))
    if (mount === undefined) return refuse(exchange, usageProblem(404, `No resource at ${path}. See /openapi.json.`))
    const name = this.#admit(exchange)
    if (name === undefined) return undefined
    if (method === 'POST') this.#count(exchange)
    return serveMount(mount, exchange, { name, agent: (source) => this.#proxies.as(name, source) }, this.#maxBytes)
  }

  /** Returns the authenticated caller, or refuses the request. */
  #admit(exchange: HttpExchange): string | undefined {
    const { caller } = exchange
    if (caller === undefined) {
      const error = new MeshError('ERR_UNTRUSTED', 'The request has no valid bearer token or client certificate')
      return this.#refuseClient(exchange, error)
    }
    const encoding = exchange.headers['content-encoding']
    if (encoding === undefined || /^(?:identity)?$/i.test(encoding)) return caller
    // A compressed body could expand past the size limit, so it is refused (RFC 9110 §15.5.16).
    return refuse(exchange, usageProblem(415, 'a body must not be compressed'), PLAIN)
  }

  /** Makes a drain wait for the exchange. Throws if the drain has begun. */
  #count(exchange: HttpExchange): void {
    this.#calls.begin()
    exchange.onClosed = this.#callEnded
  }

  #refuseClient(exchange: HttpExchange, error: MeshError): undefined {
    this.#refusals.note(exchange.session.address, error)
    return refuse(exchange, problemOf(error))
  }

  #resourceOf(path: string): Resource | undefined {
    const known = this.#paths.get(path)
    if (known !== undefined) return known
    const resource = resourceOf(path)
    if (resource === undefined || path.length > MAX_CACHED_PATH_LENGTH) return resource
    if (this.#paths.size >= MAX_CACHED_PATHS) this.#paths.clear()
    this.#paths.set(path, resource)
    return resource
  }

  async #request(exchange: HttpExchange, caller: string, agent: string): Promise<void> {
    const { headers } = exchange
    const now = this.#components.clock.now()
    const events = fromHttp(headers, await exchange.body(this.#maxBytes), now)
    const [event] = events
    if (event === undefined || events.length > 1)
      throw new MeshError('ERR_INVALID_MESSAGE', 'A request must contain exactly one event')
    const options = requestOptionsOf(event, preferencesOf(headers), now)
    const departure = new Cancellation()
    exchange.onGone = () => departure.abort(new Error('The client disconnected'))
    options.signal = departure as unknown as AbortSignal
    const proxy = this.#proxies.as(caller, event.source)
    const reply = await inTrace(event, () => proxy.request(targetOf(agent, event), event.data, options))
    const structured = headers.accept?.includes(Media.event) || modeOf(headers) === 'structured'
    const { headers: described, body } = structured
      ? toHttp(reply, 'structured')
      : replyToHttp(reply, event.trace !== undefined)
    exchange.answer(200, described, body)
  }

  /** Responds 202 with a receipt per event, or 207 with each event's outcome if part of a batch failed. */
  async #each(
    exchange: HttpExchange,
    caller: string,
    take: (proxy: Agent, event: Message, prefer: Preferences, now: number) => Promise<unknown>
  ): Promise<void> {
    const { headers } = exchange
    const now = this.#components.clock.now()
    const events = fromHttp(headers, await exchange.body(this.#maxBytes), now)
    const prefer = preferencesOf(headers)
    const taken = events.map((event) => {
      const proxy = this.#proxies.as(caller, event.source)
      return inTrace(event, () => take(proxy, event, prefer, now))
    })
    if (modeOf(headers) !== 'batch') {
      exchange.answer(202, JSON_BODY, JSON.stringify(await taken[0]))
      return
    }
    const ends = await Promise.allSettled(taken)
    const body = ends.map((end) => (end.status === 'fulfilled' ? end.value : problemOf(end.reason)))
    exchange.answer(ends.every(({ status }) => status === 'fulfilled') ? 202 : 207, JSON_BODY, JSON.stringify(body))
  }
}

function refuse(exchange: HttpExchange, problem: Problem, headers: Record<string, string> = {}): undefined {
  const challenge: Record<string, string> = problem.status === 401 ? { 'www-authenticate': 'Bearer' } : {}
  exchange.answer(problem.status, { 'content-type': Media.problem, ...challenge, ...headers }, JSON.stringify(problem))
}

function usageProblem(status: number, detail: string): Problem {
  return { ...problemOf(new MeshError('ERR_USAGE', detail)), status }
}
