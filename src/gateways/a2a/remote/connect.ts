/** Connects to a remote A2A agent. */

import { AGENT_CARD_PATH, type AgentCard } from '@a2a-js/sdk'
import {
  type Client,
  ClientFactory,
  DefaultAgentCardResolver,
  JsonRpcTransportFactory,
  RestTransportFactory
} from '@a2a-js/sdk/client'
import { checkData, type DecodeLimit } from '../../../../protocols/envelope/decoded-size/check.ts'
import { MeshError } from '../../../../protocols/errors.ts'
import type { Gatekeeper } from '../../../base/ports.ts'
import { gatedFetch } from '../../../system/gated-fetch.ts'
import { boundedBody } from '../../bounded-body.ts'
import { type Fetch, withCookies } from '../../cookies.ts'
import { isLoopback } from '../../listener-config.ts'
import { slicedFetch } from '../../sliced-fetch.ts'
import { tagResponse } from '../wire-json.ts'

const legacyCompat = { enabled: true }
const MAX_REDIRECTS = 5
const UNSPECIFIED_HOSTS = ['0.0.0.0', '[::]']

export interface RemoteEndpoint {
  readonly url: string
  readonly token?: string | undefined
  /** The size limit of one HTTP response. */
  readonly maxBytes: number
  /** Applies to a response, or to each event of a streamed one. */
  readonly limit: DecodeLimit
}

export interface WatchedRequest extends RequestInit {
  /** Gets the size of each chunk of the response, whose body holds back an incomplete event. */
  arrived?(bytes: number): void
}

/** The configured URL is a base, or else the card's own. Errors leave out its query, which may hold a key. */
export async function fetchCard(endpoint: RemoteEndpoint, send: typeof fetch, signal: AbortSignal): Promise<AgentCard> {
  const url = new URL(endpoint.url)
  const fetchImpl: typeof fetch = async (input, init) => {
    const response = await send(input, { ...init, signal })
    if (response.ok) return response
    await response.body?.cancel()
    throw new Error(
      `It answered the request for its card at ${new URL(String(input)).pathname} with HTTP ${response.status}.`
    )
  }
  const read = async (href: string): Promise<AgentCard> => {
    const card = await new DefaultAgentCardResolver({ fetchImpl, legacyCompat }).resolve(href, '')
    // This refuses JSON that is not a usable card.
    await createClient(card, send)
    return card
  }
  if (url.pathname.endsWith('.json')) return read(url.href)
  url.pathname = url.pathname.replace(/\/?$/, `/${AGENT_CARD_PATH}`)
  return read(url.href).catch((error: unknown) => read(endpoint.url).catch(() => Promise.reject(error)))
}

/** Creates a client for the version and binding that the card offers. */
export function createClient(card: AgentCard, fetchImpl: typeof fetch): Promise<Client> {
  const options = { fetchImpl, legacyCompat }
  const transports = [new JsonRpcTransportFactory(options), new RestTransportFactory(options)]
  return new ClientFactory({ transports }).createFromAgentCard(card)
}

/** Has its own cookies. Neither a card nor a redirect can direct the node's requests, or its token, to another origin. */
export function createFetch(
  { url, token, maxBytes, limit }: RemoteEndpoint,
  gate: Gatekeeper | undefined
): typeof fetch {
  const send = withCookies(slicedFetch(gatedFetch(gate)), new URL(url))
  const { origin } = new URL(url)
  return async (input, init?: WatchedRequest) => {
    const headers = new Headers(init?.headers)
    if (token !== undefined) headers.set('authorization', `Bearer ${token}`)
    const response = await fetchWithin(new URL(url), new URL(String(input)), { ...init, headers }, send)
    let bytes = 0
    const limiter = new TransformStream<Uint8Array, Uint8Array>({
      transform(chunk, controller) {
        bytes += chunk.length
        init?.arrived?.(chunk.length)
        if (bytes <= maxBytes) return controller.enqueue(chunk)
        throw new MeshError('ERR_MESSAGE_TOO_LARGE', `The response from ${origin} exceeds ${maxBytes} bytes.`)
      }
    })
    const guard = (json: Uint8Array): Uint8Array => {
      checkData(json, 'json', limit)
      return response.ok ? tagResponse(json) : json
    }
    const body = response.body?.pipeThrough(limiter).pipeThrough(boundedBody(response, { maxBytes, guard }))
    return new Response(body, response)
  }
}

/** Follows the redirects that keep the method and the body, such as one that adds a trailing slash. */
async function fetchWithin(home: URL, first: URL, init: RequestInit, send: Fetch): Promise<Response> {
  let target = confine(home, first, 'card')
  for (let redirects = 0; ; redirects++) {
    const response = await send(target, { ...init, redirect: 'manual' })
    const location = response.headers.get('location')
    const followed = (init.method ?? 'GET') === 'GET' ? [301, 302, 303, 307, 308] : [307, 308]
    if (location === null || !followed.includes(response.status)) return response
    await response.body?.cancel()
    if (redirects === MAX_REDIRECTS) throw new Error(`It redirected more than ${MAX_REDIRECTS} times.`)
    target = confine(home, new URL(location, target), 'redirect')
  }
}

/** Many agents advertise the address that they listen on. That address stands for the configured origin. */
function confine(home: URL, target: URL, source: 'card' | 'redirect'): URL {
  if (target.origin === home.origin) return target
  const isOwnLoopback = isLoopback(target.hostname.replace(/^\[|\]$/g, '')) && target.port === home.port
  if (isOwnLoopback || UNSPECIFIED_HOSTS.includes(target.hostname)) {
    return new URL(home.origin + target.pathname + target.search)
  }
  const problem = `The A2A ${source} at ${home.origin} points to ${target.origin}. Use that origin in a2a.agents.`
  throw new MeshError('ERR_CONFIG', problem, { details: { key: 'a2a.agents' } })
}
