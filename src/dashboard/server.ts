/** The HTTP server of the dashboard. */

import { parsePlain } from '../../protocols/envelope/json/json.ts'
import { MeshError } from '../../protocols/errors.ts'
import { Media } from '../../protocols/http2/constants.ts'
import { type Problem, problemOf } from '../../protocols/http2/problem.ts'
import { DecodeBudget, defaultDecodedBytes } from '../base/decode-budget.ts'
import { BrowserGuard } from '../gateways/http2/browser-guard.ts'
import type { HttpExchange } from '../gateways/http2/listener/exchange.ts'
import { HttpServer } from '../gateways/http2/listener/server.ts'
import { refuse, usageProblem } from '../gateways/http2/refuse.ts'
import { systemClock } from '../system/clock.ts'
import { systemRng } from '../system/random.ts'
import { type Asset, loadAssets } from './assets.ts'
import { Backend, type Connection } from './backend.ts'
import { SnapshotFeed } from './feed.ts'
import { type Route, routesOf } from './routes.ts'

export interface DashboardOptions {
  /** Must be a loopback address. */
  host: string
  /** 0 picks a free port. */
  port: number
  /** Called at the start, and again after the node has closed the connection. */
  connect(): Promise<Connection>
}

export interface Dashboard extends AsyncDisposable {
  /** The address of the page, including the token. */
  readonly url: string
}

/** Trusted Types without a policy make the browser reject every assignment of markup, such as `innerHTML`. */
const CONTENT_SECURITY_POLICY = [
  "default-src 'none'",
  ...['script', 'style', 'img', 'connect'].map((kind) => `${kind}-src 'self'`),
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
  "require-trusted-types-for 'script'",
  "trusted-types 'none'"
].join('; ')

const HEADERS = {
  'content-security-policy': CONTENT_SECURITY_POLICY,
  'cache-control': 'no-store',
  'cross-origin-opener-policy': 'same-origin',
  'cross-origin-resource-policy': 'same-origin',
  'referrer-policy': 'no-referrer',
  'x-content-type-options': 'nosniff'
}

const MAX_BODY_BYTES = 2 ** 20
const LIMITS = {
  connections: 64,
  streams: 32,
  timeout: 30_000,
  handshakeTimeout: 10_000,
  decoding: new DecodeBudget(defaultDecodedBytes()),
  heldBytes: 2 ** 24
}
const NO_TOKEN =
  'The token is missing or wrong. Open the link that phoenix dashboard printed; it changes at each start.'

/** Rejects with `ERR_LISTEN`, or with the error of `connect`. */
export async function startDashboard({ host, port, connect }: DashboardOptions): Promise<Dashboard> {
  const assets = await loadAssets()
  const token = Buffer.from(systemRng.bytes(24)).toString('base64url')
  const stopped = new AbortController()
  const backend = new Backend(connect)
  const routes = routesOf(backend, new SnapshotFeed(backend, systemClock, stopped.signal), HEADERS)
  const handler = new RequestHandler(assets, new Map(Object.entries(routes)))
  const credentials = { tokens: { operator: token }, anonymous: undefined, certificates: undefined, mutual: false }
  const server = new HttpServer(
    { ...LIMITS, ...credentials, gate: undefined, host, port },
    { asked: (exchange) => void handler.handle(exchange), refused: () => {} },
    systemClock
  )
  await backend.open()
  const stop = async (): Promise<void> => {
    stopped.abort()
    await server.stop(0)
    await backend[Symbol.asyncDispose]()
  }
  try {
    await server.start()
  } catch (error) {
    await backend[Symbol.asyncDispose]()
    throw error
  }
  return { url: `${server.url}/?token=${token}`, [Symbol.asyncDispose]: stop }
}

/** Applies the guards. The page and all calls need the token. Scripts and styles do not, because they hold no data. */
class RequestHandler {
  readonly #guard = new BrowserGuard(true, 'Use 127.0.0.1 or localhost, through a tunnel if necessary.')
  readonly #assets: ReadonlyMap<string, Asset>
  readonly #routes: ReadonlyMap<string, Route>

  constructor(assets: ReadonlyMap<string, Asset>, routes: ReadonlyMap<string, Route>) {
    this.#assets = assets
    this.#routes = routes
  }

  async handle(exchange: HttpExchange): Promise<void> {
    const [, path, query] = /^([^?]*)(.*)$/s.exec(exchange.path)!
    // A link in another site may open the page, since it has to contain the token.
    const isLink = path === '/' && exchange.headers['sec-fetch-mode'] === 'navigate'
    const refusal = this.#guard.check({ authority: exchange.authority, headers: isLink ? {} : exchange.headers })
    try {
      if (refusal !== undefined) throw refusal
      if (path!.startsWith('/api/')) await this.#call(exchange, path!.slice('/api/'.length))
      else this.#file(exchange, path!, new URLSearchParams(query).get('token'))
    } catch (error) {
      fail(exchange, problemOf(error))
    }
  }

  #file(exchange: HttpExchange, path: string, token: string | null): undefined {
    const name = path === '/' ? 'index.html' : path.slice(1)
    const asset = this.#assets.get(name)
    if (asset === undefined) return fail(exchange, usageProblem(404, 'The dashboard has no such file.'))
    if (exchange.method !== 'GET') return fail(exchange, usageProblem(405, 'Use GET.'), { allow: 'GET' })
    if (name === 'index.html' && exchange.session.nameOf(`Bearer ${token ?? ''}`) === undefined) {
      exchange.answer(401, { ...HEADERS, 'content-type': 'text/plain', 'www-authenticate': 'Bearer' }, `${NO_TOKEN}\n`)
    } else exchange.answer(200, { ...HEADERS, 'content-type': asset.type }, asset.body)
  }

  async #call(exchange: HttpExchange, name: string): Promise<void> {
    if (exchange.caller === undefined) {
      return fail(exchange, { ...problemOf(new MeshError('ERR_UNTRUSTED', NO_TOKEN)), status: 401 })
    }
    const route = this.#routes.get(name)
    if (route === undefined) return fail(exchange, usageProblem(404, 'The dashboard has no such call.'))
    if (exchange.method !== 'POST') return fail(exchange, usageProblem(405, 'Use POST.'), { allow: 'POST' })
    if (exchange.headers['content-type'] !== Media.json) return fail(exchange, usageProblem(415, `Use ${Media.json}.`))
    const closed = new AbortController()
    exchange.onClosed = () => closed.abort()
    await route(exchange, parsePlain(await exchange.body(MAX_BODY_BYTES), exchange.limit), closed.signal)
  }
}

function fail(exchange: HttpExchange, problem: Problem, headers: Record<string, string> = {}): undefined {
  return refuse(exchange, problem, { ...HEADERS, ...headers })
}
