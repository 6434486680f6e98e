/** Checks and authenticates the HTTP gateway's requests, and passes each to its route or mount. */

import { MeshError } from '../../../protocols/errors.ts'
import { Media } from '../../../protocols/http2/constants.ts'
import { problemOf } from '../../../protocols/http2/problem.ts'
import { lastKnown } from '../../contracts/last-known.ts'
import { CallsInFlight } from '../calls-in-flight.ts'
import type { GatewayComponents, MeshNeed } from '../gateway.ts'
import type { RefusalReporter } from '../refusal-reporter.ts'
import { AgentCalls } from './agent-calls.ts'
import { AgentListing } from './agent-listing.ts'
import { BrowserGuard } from './browser-guard.ts'
import { type Http2Config, hasCredentials } from './config.ts'
import { applyCors } from './cors.ts'
import type { HttpExchange } from './listener/exchange.ts'
import { type HttpCaller, type HttpMount, isMountedAt, serveMount } from './mount.ts'
import type { ProtectedResource } from './oauth/protected-resource.ts'
import { openApiDocument } from './openapi/openapi.ts'
import { ProxyAgents } from './proxy-agents.ts'
import type { PublicUrl } from './public-url.ts'
import { refuse, usageProblem } from './refuse.ts'
import { JobRoutes } from './replicated/job-routes.ts'
import type { PathNames, Route, RouteServices } from './routes/route.ts'
import { matchPath, type PathMatch } from './routes/table.ts'
import { WorkerRoutes } from './workers/worker-routes.ts'

const METHODS = ['GET', 'HEAD', 'POST', 'PUT', 'DELETE']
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

export class HttpHandler {
  readonly #components: GatewayComponents
  readonly #options: HttpHandlerOptions
  readonly #proxies: ProxyAgents
  readonly #calls = new CallsInFlight()
  readonly #callEnded = (): void => this.#calls.end()
  readonly #paths = new Map<string, PathMatch>()
  readonly #services: RouteServices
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
    this.#proxies = new ProxyAgents(components)
    const jobs = new JobRoutes(components, publicUrl)
    const replicatesIds = config.idempotency === 'replicated'
    this.#services = {
      components,
      maxBytes,
      inFlight: this.#calls,
      jobs,
      workers: new WorkerRoutes(components, this.#calls, workers),
      calls: new AgentCalls(components, { proxies: this.#proxies, jobs, publicUrl, maxBytes, replicatesIds }),
      listing: new AgentListing(components),
      describe: (exchange, caller) => this.#describe(exchange, caller)
    }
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
    this.#services.listing.withdraw()
    await Promise.all([this.#services.workers.drain(), this.#calls.drain()])
  }

  handOver(): Promise<void> | undefined {
    return this.#services.workers.handOver()
  }

  get busy(): boolean {
    return this.#calls.busy
  }

  stop(): void {
    this.#services.workers.stop()
    this.#services.jobs.stop()
    this.#options.oauth?.stop()
  }

  #answer(exchange: HttpExchange): Promise<void> | undefined {
    const forbidden = this.#guard.check(exchange, applyCors(exchange, this.#origins))
    if (exchange.over) return undefined
    if (forbidden !== undefined) return this.#refuseClient(exchange, forbidden)
    const match = this.#match(exchange.path)
    if (match === undefined) return this.#answerMounted(exchange)
    const route = match.routes.get(exchange.method)
    if (route === undefined) return this.#answerOtherMethod(exchange, match)
    const { need } = route
    if (need === 'public') return this.#serve(route, exchange, '', match.names)
    return this.#admit(exchange, (caller) =>
      this.#whenJoined(exchange, typeof need === 'function' ? need(this.#services, exchange, match.names) : need, () =>
        this.#serve(route, exchange, caller, match.names)
      )
    )
  }

  #serve(route: Route, exchange: HttpExchange, caller: string, names: PathNames): Promise<void> | undefined {
    if (route.delaysDrain) this.#count(exchange)
    return route.serve(this.#services, exchange, caller, names)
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

  /** Answers the validation request of a CloudEvents webhook sender, and refuses any other method. */
  #answerOtherMethod(exchange: HttpExchange, { routes }: PathMatch): Promise<void> | undefined {
    const allow = METHODS.filter((method) => routes.has(method)).join(', ')
    const origin = exchange.headers['webhook-request-origin']
    if (exchange.method !== 'OPTIONS' || typeof origin !== 'string') {
      return refuse(exchange, usageProblem(405, `${exchange.path} accepts only ${allow}`), { allow })
    }
    const headers = { allow, 'webhook-allowed-origin': origin, 'webhook-allowed-rate': '*' }
    return this.#admit(exchange, () => void exchange.answer(200, headers, ''))
  }

  async #describe(exchange: HttpExchange, caller: string): Promise<void> {
    this.#calls.assertAccepting()
    const agents = await this.#proxies.as(caller, '/openapi.json').discover(lastKnown({}))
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

  #refuseClient(exchange: HttpExchange, error: MeshError): undefined {
    this.#options.refusals.note(exchange.session.address, error)
    return refuse(exchange, problemOf(error))
  }

  #match(path: string): PathMatch | undefined {
    const known = this.#paths.get(path)
    if (known !== undefined) return known
    const match = matchPath(path)
    if (match === undefined || 'id' in match.names || path.length > MAX_CACHED_PATH_LENGTH) return match
    if (this.#paths.size >= MAX_CACHED_PATHS) this.#paths.clear()
    this.#paths.set(path, match)
    return match
  }
}
