/** The extension point by which other protocols share the HTTP listener. */

import type { DecodeLimit } from '../../../protocols/envelope/decoded-size/check.ts'
import { MeshError } from '../../../protocols/errors.ts'
import type { Agent } from '../../agent/agent.ts'
import type { GatewayComponents } from '../gateway.ts'
import type { HttpExchange } from './listener/exchange.ts'

/** The authenticated client of a request. */
export interface HttpCaller {
  /** The name of the token, OAuth caller or certificate, or `anonymous` on a loopback listener without credentials. */
  readonly name: string
  /**
   * The URL at which this client reaches the listener, without a trailing slash. It includes a proxy's path prefix,
   * which `request.url` does not. It may come from the request's headers, so do not store it or show it to others.
   */
  readonly baseUrl: string
  /** The limit for decoding the body of this request. */
  readonly limit: DecodeLimit
  /** The shared proxy agent for this caller and a CloudEvents source such as `/mcp`. Do not keep or close it. */
  agent(source: string): Agent
  /** Throws if the request arrived during a drain. */
  assertAccepting(): void
  /** Keeps a drain from waiting for this request's response, which may never end. */
  exemptFromDrain(): void
}

/**
 * A web-standard handler behind the listener's Host and Origin checks, authentication, size limit and timeouts.
 *
 * The body comes as bytes, because passing it through a `Request` takes two copies and a stream. A response other than
 * JSON is streamed with backpressure. If the client disconnects, `request.signal` is aborted and the response body is
 * cancelled. A thrown error becomes problem details. A drain waits for the responses to POST requests, and the mount
 * must refuse those that start a new call. The request has no `Authorization` header, so a handler cannot forward it.
 */
export interface HttpMount {
  /** Paths such as `/mcp`, which also matches `/mcp/`, or prefixes such as `/a2a/`. Built-in routes take precedence. */
  readonly paths: readonly string[]
  /** The patterns of the agents that a request is about. The listener holds it until the node knows those agents. */
  agentsAt?(path: string): readonly string[]
  handle(request: Request, caller: HttpCaller, body: Uint8Array): Response | Promise<Response>
  /** Whether a POST request with a streamed response is a subscription, which ends when the caller's token expires. */
  isSubscription?(path: string, rpcMethod: unknown): boolean
  /** Called before the listener opens. */
  start?(components: GatewayComponents): void | Promise<void>
  /** Resolves when work that outlives its request is done. */
  drain?(): Promise<void>
  /** See `Gateway.abandoned`. */
  readonly abandoned?: number
  /** Called before the listener closes, even if `start` was not. */
  stop?(): void | Promise<void>
}

/** Headers that belong to the connection. HTTP/2 forbids most of them. */
const FRAMING = new Set(['connection', 'keep-alive', 'transfer-encoding', 'upgrade', 'content-length'])

export function isMountedAt({ paths }: HttpMount, pathAndQuery: string): boolean {
  const path = pathAndQuery.split('?', 1)[0]!
  return paths.some((each) => (each.endsWith('/') ? path.startsWith(each) : path === each || path === `${each}/`))
}

export async function serveMount(
  mount: HttpMount,
  exchange: HttpExchange,
  caller: HttpCaller,
  maxBytes: number
): Promise<void> {
  const gone = new AbortController()
  exchange.onGone = () => gone.abort()
  const body =
    exchange.method === 'GET' || exchange.method === 'HEAD' ? new Uint8Array() : await exchange.body(maxBytes)
  const request = toRequest(exchange, caller.baseUrl)
  // A Request follows a given signal only until it is garbage collected, and a handler may keep just the signal.
  Object.defineProperty(request, 'signal', { value: gone.signal })
  const response = await mount.handle(request, caller, body)
  if (response.status === 413) exchange.reportTooLarge(await reasonOf(response))
  const headers = Object.fromEntries([...response.headers].filter(([name]) => !FRAMING.has(name)))
  if (response.body === null || exchange.method === 'HEAD' || exchange.over) {
    exchange.answer(response.status, headers, '')
    await response.body?.cancel()
    return
  }
  if (headers['content-type'] === 'application/json') {
    // One write is much cheaper than a pipe, and a JSON body is complete already.
    exchange.answer(response.status, headers, new Uint8Array(await response.arrayBuffer()))
    return
  }
  exchange.open(response.status, headers, () => mount.isSubscription?.(exchange.path, rpcMethodOf(body)) === true)
  const write = (chunk: Uint8Array): Promise<void> | undefined => {
    exchange.write(chunk)
    return exchange.whenWritable()
  }
  await response.body.pipeTo(new WritableStream({ write }), { signal: gone.signal })
  exchange.end()
}

/** The mount has accepted the body by now, so it is within the decoding limits. */
function rpcMethodOf(body: Uint8Array): unknown {
  try {
    return JSON.parse(new TextDecoder().decode(body)).method
  } catch {
    return undefined
  }
}

/** MCP and A2A both put the reason for a failure in `error.message`. */
async function reasonOf(response: Response): Promise<string> {
  const isJson = response.headers.get('content-type')?.includes('json')
  const body = (isJson ? await response.clone().json() : {}) as { error?: { message?: string } }
  return body.error?.message ?? 'The request is too large'
}

function toRequest({ method, path, authority, headers }: HttpExchange, baseUrl: string): Request {
  const fields = Object.entries({ ...headers, host: authority })
    .filter(([name]) => !name.startsWith(':') && name !== 'authorization')
    .map(([name, value]): [string, string] => [name, String(value)])
  try {
    const { origin } = new URL(baseUrl)
    return new Request(origin + path, { method, headers: fields })
  } catch (cause) {
    throw new MeshError('ERR_MALFORMED', `The request is invalid: ${(cause as Error).message}`, { cause })
  }
}
