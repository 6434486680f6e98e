/** Routes the HTTP gateway's requests and turns them into sends, requests, publications, subscriptions and jobs. */

import { MeshError, propertyOf } from '../../../protocols/errors.ts'
import { Media } from '../../../protocols/http2/constants.ts'
import { gridValidationResponse, isGridValidation } from '../../../protocols/http2/event-grid.ts'
import { type EventContent, modeOf, replyToHttp, toHttp } from '../../../protocols/http2/events.ts'
import { isPlainCall, toPlain } from '../../../protocols/http2/plain.ts'
import { problemOf } from '../../../protocols/http2/problem.ts'
import { jobPath } from '../../../protocols/http2/replicated-jobs.ts'
import { type Resource, type Route, routeOf } from '../../../protocols/http2/resources.ts'
import { Cancellation } from '../../base/cancellation.ts'
import type { PublishOptions } from '../../pubsub/common/types.ts'
import { CallsInFlight } from '../calls-in-flight.ts'
import type { GatewayComponents, MeshNeed } from '../gateway.ts'
import type { RefusalReporter } from '../refusal-reporter.ts'
import { AgentListing } from './agent-listing.ts'
import { BrowserGuard } from './browser-guard.ts'
import { CallReader, type CallRoute, type HttpCall } from './call-reader.ts'
import { type Http2Config, hasCredentials } from './config.ts'
import { applyCors } from './cors.ts'
import { inTrace } from './in-trace.ts'
import type { HttpExchange, ResponseHeaders } from './listener/exchange.ts'
import { type HttpCaller, type HttpMount, isMountedAt, serveMount } from './mount.ts'
import type { ProtectedResource } from './oauth/protected-resource.ts'
import { openApiDocument } from './openapi/openapi.ts'
import { targetOf } from './options.ts'
import { ProxyAgents } from './proxy-agents.ts'
import type { PublicUrl } from './public-url.ts'
import { refuse, usageProblem } from './refuse.ts'
import { jobIdOf, requestAsJob } from './replicated/calls.ts'
import { JobRoutes, serveJobRoute } from './replicated/job-routes.ts'
import { SseSubscription } from './sse-subscription.ts'
import { acceptsEvents, StreamingRequests } from './streaming-requests.ts'
import { WorkerRoutes } from './workers/worker-routes.ts'

const METHODS: Record<Route['kind'], readonly string[]> = {
  messages: ['POST'],
  requests: ['POST'],
  streams: ['POST'],
  jobs: ['POST'],
  job: ['POST'],
  channel: ['GET'],
  topic: ['GET', 'POST'],
  submit: ['POST'],
  list: ['GET'],
  record: ['GET'],
  result: ['GET'],
  events: ['GET'],
  cancel: ['POST'],
  retry: ['POST'],
  notify: ['POST'],
  failures: ['GET'],
  'retry-all': ['POST'],
  'cancel-all': ['POST'],
  purge: ['POST'],
  counts: ['GET'],
  limits: ['GET', 'PUT', 'DELETE'],
  holds: ['DELETE'],
  pauses: ['GET'],
  pause: ['PUT', 'DELETE'],
  run: ['POST'],
  schedules: ['GET'],
  schedule: ['GET', 'PUT', 'DELETE'],
  agents: ['GET', 'HEAD'],
  health: ['GET', 'HEAD'],
  openapi: ['GET', 'HEAD']
}
const JSON_BODY = { 'content-type': Media.json }
const PLAIN = { 'accept-encoding': 'identity' }
const HOST_ADVICE = 'Use 127.0.0.1 or localhost. Behind a proxy, set transports.http2.publicUrl and tokens.'
/** Limits of the cache of parsed paths. */
const MAX_CACHED_PATHS = 4_096
const MAX_CACHED_PATH_LENGTH = 256

export interface HttpHandlerOptions {
  config: Http2Config
  /** Limits one body or one stream element. */
  maxBytes: number
  publicUrl: PublicUrl
  mounts: readonly HttpMount[]
  refusals: RefusalReporter
  oauth: ProtectedResource | undefined
}

type Serve = (caller: string) => Promise<void> | undefined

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

function needOf(route: Route, isReplicated: boolean, components: GatewayComponents): MeshNeed {
  const { kind } = route
  if (isReplicated && (kind === 'messages' || kind === 'requests')) return 'voters'
  // A call waits for a reconnecting host within its own timeout.
  if (kind === 'messages' || kind === 'requests' || kind === 'streams')
    return components.awaitsReturn(route.agent) ? 'peers' : [route.agent]
  if (kind === 'agents' || kind === 'openapi') return ['*']
  return kind === 'topic' || kind === 'jobs' || kind === 'job' || kind === 'channel' ? 'peers' : 'voters'
}

/** Rethrows an error. The advice of `ERR_NO_DATA_DIR` names an option of the API, so it is replaced with a route. */
function adviseReplication(cause: unknown, { kind }: CallRoute): never {
  if (propertyOf(cause, 'code') !== 'ERR_NO_DATA_DIR') throw cause
  const advice = `add ?durable=replicated${kind === 'topic' ? '' : ', or post it to /replicated/jobs/{agent}'}`
  const problem = '"prefer: respond-async" needs a node with a dataDir'
  throw new MeshError('ERR_NO_DATA_DIR', `${problem}. To store the message on the control plane, ${advice}.`, { cause })
}

/** Each request runs through a proxy agent named after the authenticated caller. */
export class HttpHandler {
  readonly #components: GatewayComponents
  readonly #options: HttpHandlerOptions
  readonly #proxies: ProxyAgents
  readonly #streaming: StreamingRequests
  readonly #listing: AgentListing
  readonly #calls = new CallsInFlight()
  readonly #callEnded = (): void => this.#calls.end()
  readonly #paths = new Map<string, Route>()
  readonly #reader: CallReader
  readonly #workers: WorkerRoutes
  readonly #jobs: JobRoutes
  readonly #guard: BrowserGuard
  readonly #origins: readonly string[]

  constructor(components: GatewayComponents, options: HttpHandlerOptions) {
    const { config, maxBytes, publicUrl } = options
    const isPlain = config.cert === undefined
    const workers = config.workers ?? (isPlain && !hasCredentials(config) ? { anonymous: ['*'] } : {})
    this.#components = components
    this.#options = options
    this.#guard = new BrowserGuard(isPlain && !config.cleartext, HOST_ADVICE, publicUrl)
    this.#origins = config.origins ?? []
    this.#reader = new CallReader(components.clock, config.idempotency === 'replicated')
    this.#workers = new WorkerRoutes(components, this.#calls, workers)
    this.#jobs = new JobRoutes(components, publicUrl)
    this.#proxies = new ProxyAgents(components)
    this.#listing = new AgentListing(components)
    this.#streaming = new StreamingRequests(components, this.#proxies, maxBytes)
  }

  readonly asked = (exchange: HttpExchange): void => {
    try {
      this.#answer(exchange)?.catch((error: unknown) => this.#fail(exchange, error))
    } catch (error) {
      this.#fail(exchange, error)
    }
  }

  /** Event streams and long polls may never end, so a drain does not wait for them. */
  async drain(): Promise<void> {
    this.#listing.withdraw()
    await Promise.all([this.#workers.drain(), this.#calls.drain()])
  }

  handOver(): Promise<void> | undefined {
    return this.#workers.handOver()
  }

  get busy(): boolean {
    return this.#calls.busy
  }

  stop(): void {
    this.#workers.stop()
    this.#jobs.stop()
    this.#options.oauth?.stop()
  }

  #answer(exchange: HttpExchange): Promise<void> | undefined {
    const forbidden = this.#guard.check(exchange, applyCors(exchange, this.#origins))
    if (exchange.over) return undefined
    if (forbidden !== undefined) return this.#refuseClient(exchange, forbidden)
    const route = this.#routeOf(exchange.path)
    if (route === undefined) return this.#answerMounted(exchange)
    if (!METHODS[route.kind].includes(exchange.method)) return this.#answerOtherMethod(exchange, route)
    if (route.kind === 'health') {
      this.#calls.assertAccepting()
      this.#workers.assertStaying()
      return this.#components.joinGate.check().then(() => exchange.answer(200, JSON_BODY, '{"status":"ok"}'))
    }
    return this.#admit(exchange, (caller) =>
      this.#whenJoined(exchange, needOf(route, this.#reader.mayReplicate(exchange), this.#components), () =>
        this.#dispatch(exchange, caller, route)
      )
    )
  }

  /** A drain waits for a held call, so that its client gets an answer. */
  #whenJoined(exchange: HttpExchange, need: MeshNeed, serve: () => ReturnType<Serve>): ReturnType<Serve> {
    const held = this.#components.joinGate.hold(need)
    if (held === undefined) return serve()
    this.#calls.continue()
    return held.finally(this.#callEnded).then(
      () => (exchange.over ? undefined : serve()),
      (error: unknown) => this.#refuseAndClose(exchange, error)
    )
  }

  /** A balancer that works on connections can then take the client's retry to another node. */
  #refuseAndClose(exchange: HttpExchange, error: unknown): undefined {
    exchange.endKeepAlive()
    refuse(exchange, problemOf(error))
    // Other calls on the connection may depend on later requests that reach this node, such as a cancellation.
    if (exchange.session.open === 1) exchange.session.close()
  }

  #fail(exchange: HttpExchange, error: unknown): undefined {
    const isDrainRefusal = this.#calls.isDraining && problemOf(error).status === 503
    return isDrainRefusal ? this.#refuseAndClose(exchange, error) : refuse(exchange, problemOf(error))
  }

  #dispatch(exchange: HttpExchange, caller: string, route: Route): Promise<void> | undefined {
    switch (route.kind) {
      case 'requests':
      case 'streams':
        this.#count(exchange)
        if (route.kind === 'streams' || acceptsEvents(exchange)) return this.#streaming.answer(exchange, caller, route)
        return this.#request(exchange, caller, route)
      case 'messages':
        return this.#each(exchange, route, (call) => this.#send(exchange, caller, route.agent, call))
      case 'topic':
        if (exchange.method === 'GET') return new SseSubscription(this.#components, exchange, route.topic).run(caller)
        return this.#each(exchange, route, (call) => this.#publish(caller, route.topic, call))
      case 'jobs':
        return this.#bodyOf(exchange).then(() => this.#workers.pull(exchange, caller, route.agent))
      case 'channel':
        return this.#workers.openChannel(exchange, caller, route.agent)
      case 'job':
        return this.#workers.update(exchange, caller, route.id, route.action, this.#options.maxBytes)
      case 'openapi':
        this.#calls.assertAccepting()
        return this.#describe(exchange, caller)
      case 'health': // Never reached: it is answered before the caller is authenticated.
      case 'agents':
        return void this.#listing.answer(exchange, caller)
      case 'submit':
        return this.#each(exchange, route, (call) => this.#submit(exchange, caller, route.agent, call), locationOf)
      default:
        if (exchange.method !== 'GET') this.#count(exchange)
        return this.#jobs.run(exchange, caller, async (call) =>
          serveJobRoute(call, route, await this.#bodyOf(exchange))
        )
    }
  }

  /** Answers the validation request of a CloudEvents webhook sender, and refuses any other method. */
  #answerOtherMethod(exchange: HttpExchange, { kind }: Route): Promise<void> | undefined {
    const allow = METHODS[kind].join(', ')
    const origin = exchange.headers['webhook-request-origin']
    if (exchange.method !== 'OPTIONS' || typeof origin !== 'string') {
      return refuse(exchange, usageProblem(405, `${exchange.path} accepts only ${allow}`), { allow })
    }
    const headers = { allow, 'webhook-allowed-origin': origin, 'webhook-allowed-rate': '*' }
    return this.#admit(exchange, () => void exchange.answer(200, headers, ''))
  }

  async #describe(exchange: HttpExchange, caller: string): Promise<void> {
    const agents = await this.#proxies.as(caller, '/openapi.json').discover()
    const { config, publicUrl } = this.#options
    const document = openApiDocument(hasCredentials(config), agents, publicUrl.baseOf(exchange), config.oauth?.issuer)
    exchange.answer(200, { ...JSON_BODY, 'cache-control': 'no-store' }, JSON.stringify(document))
  }

  #callerOf(name: string, exchange: HttpExchange): HttpCaller {
    const baseUrl = this.#options.publicUrl.baseOf(exchange)
    const isLate = this.#calls.isDraining
    return {
      name,
      baseUrl,
      limit: exchange.limit,
      agent: (source) => this.#proxies.as(name, source),
      assertAccepting: () => void (isLate && this.#calls.assertAccepting()),
      exemptFromDrain: () => {
        exchange.onClosed?.()
        exchange.onClosed = undefined
      }
    }
  }

  #answerMounted(exchange: HttpExchange): Promise<void> | undefined {
    if (this.#options.oauth?.serveMetadata(exchange)) return undefined
    const { method, path } = exchange
    const mount = this.#options.mounts.find((each) => isMountedAt(each, path))
    if (mount === undefined) return refuse(exchange, usageProblem(404, `No resource at ${path}. See /openapi.json.`))
    return this.#admit(exchange, (name) =>
      this.#whenJoined(exchange, mount.agentsAt?.(path) ?? 'peers', () => {
        if (method === 'POST') this.#count(exchange, true)
        return serveMount(mount, exchange, this.#callerOf(name, exchange), this.#options.maxBytes)
      })
    )
  }

  /** Serves the request as its authenticated caller, or refuses it. Each request's JWT is verified separately. */
  #admit(exchange: HttpExchange, serve: Serve): Promise<void> | undefined {
    const { caller } = exchange
    if (caller !== undefined) return this.#serveAs(caller, exchange, serve)
    if (this.#options.oauth === undefined) {
      const error = new MeshError('ERR_UNTRUSTED', 'The request has no valid bearer token or client certificate')
      return this.#refuseClient(exchange, error)
    }
    return this.#options.oauth
      .authenticate(exchange)
      .then((name) => (name === undefined || exchange.over ? undefined : this.#serveAs(name, exchange, serve)))
  }

  #serveAs(caller: string, exchange: HttpExchange, serve: Serve): Promise<void> | undefined {
    exchange.chargeTo(caller)
    const encoding = exchange.headers['content-encoding']
    if (encoding === undefined || /^(?:identity)?$/i.test(encoding)) return serve(caller)
    // A compressed body could expand past the size limit, so it is refused (RFC 9110 §15.5.16).
    return refuse(exchange, usageProblem(415, 'a body must not be compressed'), PLAIN)
  }

  /** Makes a drain wait for the exchange. Throws if the drain has begun, unless it may continue a call. */
  #count(exchange: HttpExchange, mayContinueCall = false): void {
    if (mayContinueCall) this.#calls.continue()
    else this.#calls.begin()
    exchange.onClosed = this.#callEnded
  }

  #bodyOf(exchange: HttpExchange): Promise<Uint8Array> {
    return exchange.body(this.#options.maxBytes)
  }

  #refuseClient(exchange: HttpExchange, error: MeshError): undefined {
    this.#options.refusals.note(exchange.session.address, error)
    return refuse(exchange, problemOf(error))
  }

  #routeOf(path: string): Route | undefined {
    const known = this.#paths.get(path)
    if (known !== undefined) return known
    const route = routeOf(path)
    if (route === undefined || 'id' in route || path.length > MAX_CACHED_PATH_LENGTH) return route
    if (this.#paths.size >= MAX_CACHED_PATHS) this.#paths.clear()
    this.#paths.set(path, route)
    return route
  }

  async #request(exchange: HttpExchange, caller: string, route: Extract<Resource, { agent: string }>): Promise<void> {
    const { headers } = exchange
    const call = this.#reader.one(route, exchange, await this.#bodyOf(exchange))
    const departure = new Cancellation()
    exchange.onGone = () => departure.abort(new Error('The client disconnected'))
    call.options.signal = departure as unknown as AbortSignal
    const proxy = this.#proxies.as(caller, call.source)
    const reply = await (call.options.durable === 'replicated'
      ? this.#jobs.run(exchange, caller, (job) => requestAsJob(this.#components, job, proxy, route.agent, call))
      : inTrace(call, () => proxy.request(targetOf(route.agent, call), call.data, call.options)))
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
    return { agent, id, status, state, location: this.#options.publicUrl.prefixOf(exchange) + jobPath(agent, id) }
  }

  /** Responds 202 with a receipt per event, or 207 with each event's outcome if part of a batch failed. */
  async #each<T>(
    exchange: HttpExchange,
    route: CallRoute,
    take: (call: HttpCall) => Promise<T>,
    headersOf?: (receipt: T) => ResponseHeaders
  ): Promise<void> {
    this.#count(exchange)
    const { headers } = exchange
    const content = await this.#bodyOf(exchange)
    if (isGridValidation(headers) && isPlainCall(headers)) {
      exchange.answer(200, JSON_BODY, gridValidationResponse(content, exchange.limit))
      return
    }
    const calls = this.#reader.all(route, exchange, content)
    const taken = calls.map((call) => {
      const receipt = inTrace(call, () => take(call))
      return call.options.durable === true
        ? receipt.catch((error: unknown) => adviseReplication(error, route))
        : receipt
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
