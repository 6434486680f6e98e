import * as v from 'valibot'
import { flag, MAX_TIMER, nonEmpty, whole } from '../../base/config-schema.ts'
import { isOAuthName, RESERVED_NAME } from '../../base/core/oauth-name.ts'
import type { Duration } from '../../base/units.ts'
import { hostAndPort, isLoopback, token } from '../listener-config.ts'
import { type OAuthOptions, oauth } from './oauth/config.ts'

/** Options under `transports.http2`: the HTTP/1.1 and HTTP/2 server, and the remote nodes to call over HTTP/2. */
export interface Http2Options {
  /**
   * The `host:port` to serve on. Port 0 picks a free port; see `node.endpoints`. An address other than loopback
   * requires `mutual`, `tokens` or `oauth`. On loopback, a server without `cert` serves plain HTTP. Default: no server.
   */
  listen?: string | undefined
  /** Serves plain HTTP on any address and host name, behind a proxy that terminates TLS. Needs `tokens` or `oauth`. */
  cleartext?: boolean | undefined
  /**
   * The URL at which clients reach the listener through a proxy, such as `https://api.example.com/mesh`. The proxy
   * removes the path. Default: the request's `Host`, or its `X-Forwarded-*` headers on loopback with credentials.
   */
  publicUrl?: string | undefined
  /** The origins of the web pages that may call the listener, such as `https://app.example.com`. Default: none. */
  origins?: readonly string[] | undefined
  /** The server's certificate, key and trusted authorities, as PEM strings or file paths. */
  cert?: string | undefined
  key?: string | undefined
  ca?: string | undefined
  /** Certificate revocation lists, one for each authority in `ca`, as a PEM string or file path. */
  crl?: string | undefined
  /**
   * Requires a client certificate signed by `ca`. Its subject alternative name identifies the caller. Default false.
   */
  mutual?: boolean | undefined
  /** Bearer tokens by caller name. Each needs at least 16 characters. */
  tokens?: Readonly<Record<string, string>> | undefined
  /** Accepts the JWT access tokens of an OAuth issuer, in addition to `tokens`. */
  oauth?: OAuthOptions | undefined
  /**
   * The agents that each caller may host by pulling jobs, such as `{ gpu: ['embedder'] }`. `'*'` allows every name.
   * Default: every name on a plain loopback listener without credentials, otherwise none.
   */
  workers?: Readonly<Record<string, readonly string[]>> | undefined
  /** `'replicated'` gives `durable=replicated` to every call with an id. It needs a control plane. Default `'local'`. */
  idempotency?: 'local' | 'replicated' | undefined
  /** Maximum concurrent connections. Default 1,000. */
  connections?: number | undefined
  /** Maximum concurrent requests per connection. Default 100. */
  streams?: number | undefined
  /** Time in ms that a client may stay idle, or stall while sending or reading a body. Default 30,000. */
  timeout?: Duration | undefined
  /** Remote nodes, keyed by `https://host:port`. */
  peers?: Readonly<Record<string, Http2PeerOptions>> | undefined
}

/** A node that is reached over HTTP/2. */
export interface Http2PeerOptions {
  /** The peer's agents that can be addressed by name alone. Default: all that it lists. */
  agents?: readonly string[] | undefined
  /** The peer's location, for topology-aware routing. By default it counts as remote. */
  region?: string | undefined
  zone?: string | undefined
  /** TLS credentials for this peer. They default to the server's. */
  cert?: string | undefined
  key?: string | undefined
  ca?: string | undefined
  crl?: string | undefined
  token?: string | undefined
}

const PEM = 'must be a PEM string or the path of a PEM file'
const PEER = 'must be named by its address, such as https://dc2.example:8443'
const PUBLIC_URL = 'must be an http or https URL without a query or credentials, such as https://api.example.com/mesh'
const WEB_ORIGIN =
  'must be an origin as a browser sends it, such as https://app.example.com: in lower case, without a wildcard, a default port or a slash at the end'

const pem = v.optional(nonEmpty(PEM))
const label = v.optional(v.pipe(v.string('must be a string'), v.minLength(1, 'must not be empty')))

const peer = v.strictObject(
  {
    agents: v.optional(
      v.array(v.pipe(v.string('must be a name'), v.minLength(1, 'must not be empty')), 'must be a list')
    ),
    region: label,
    zone: label,
    cert: pem,
    key: pem,
    ca: pem,
    crl: pem,
    token: v.optional(token)
  },
  'must be an object'
)

const options = v.strictObject(
  {
    listen: v.optional(hostAndPort('127.0.0.1:8443')),
    publicUrl: v.optional(v.pipe(v.string(PUBLIC_URL), v.check(isBaseUrl, PUBLIC_URL))),
    origins: v.optional(v.array(v.pipe(v.string(WEB_ORIGIN), v.check(isWebOrigin, WEB_ORIGIN)), 'must be a list')),
    cert: pem,
    key: pem,
    ca: pem,
    crl: pem,
    cleartext: v.optional(flag),
    mutual: v.optional(flag, false),
    tokens: v.optional(
      v.record(
        v.pipe(
          v.string(),
          v.minLength(1, 'must have a name'),
          v.check((name) => !isOAuthName(name), RESERVED_NAME)
        ),
        token,
        'must be an object'
      ),
      {}
    ),
    oauth: v.optional(oauth),
    workers: v.optional(
      v.record(
        v.string(),
        v.array(v.string('must be an agent name'), 'must be a list of agent names'),
        'must be an object'
      )
    ),
    idempotency: v.optional(v.picklist(['local', 'replicated'], "must be 'local' or 'replicated'")),
    connections: v.optional(whole('clients', 1, 1_000_000), 1_000),
    streams: v.optional(whole('requests', 1, 2 ** 31 - 1), 100),
    timeout: v.optional(whole('milliseconds', 1, MAX_TIMER), 30_000),
    peers: v.optional(v.record(v.pipe(v.string(), v.check(isOrigin, PEER)), peer, 'must be an object'), {})
  },
  'must be an object'
)

export const http2 = v.pipe(
  options,
  rule(
    'cert',
    'must be given with key or mutual',
    ({ listen, cert, key, mutual }) => listen === undefined || cert !== undefined || (key === undefined && !mutual)
  ),
  rule('key', 'must be given with cert', ({ listen, cert, key }) => !listen || cert === undefined || key !== undefined),
  rule(
    'cert',
    'must be given to listen beyond loopback. Behind a proxy that terminates TLS, set cleartext and tokens instead',
    (config) => isLocal(config) || config.cert !== undefined || config.cleartext === true
  ),
  rule(
    'cleartext',
    'requires tokens or oauth, and cannot be combined with cert',
    (config) => !config.cleartext || (config.cert === undefined && acceptsTokens(config))
  ),
  rule(
    'ca',
    'must be given with mutual, to verify client certificates',
    ({ mutual, ca }) => !mutual || ca !== undefined
  ),
  rule(
    'listen',
    'would let anyone on the network call any agent: set tokens or oauth, or mutual with ca, or listen on 127.0.0.1',
    (config) => isLocal(config) || hasCredentials(config)
  )
)

/** The validated options, with defaults. */
export type Http2Config = v.InferOutput<typeof options>

/** Whether the listener authenticates its callers. */
export function hasCredentials(config: Http2Config): boolean {
  return config.mutual || acceptsTokens(config)
}

/** Whether the listener accepts bearer tokens of either kind. */
export function acceptsTokens(config: { tokens: object; oauth?: object | undefined }): boolean {
  return config.oauth !== undefined || Object.keys(config.tokens).length > 0
}

/** A check of several options, which blames `key`. */
function rule(key: keyof Http2Config, message: string, holds: (config: Http2Config) => boolean) {
  return v.forward<Http2Config, v.CheckIssue<Http2Config>, [typeof key]>(v.check(holds, message), [key])
}

function isLocal({ listen }: Http2Config): boolean {
  return listen === undefined || isLoopback(listen.host)
}

function isBaseUrl(text: string): boolean {
  const url = URL.parse(text)
  return url !== null && /^https?:$/.test(url.protocol) && url.href === url.origin + url.pathname
}

/** Browser extensions and desktop apps have schemes of their own, for which `URL.origin` is `null`. */
function isWebOrigin(text: string): boolean {
  const url = URL.parse(text)
  return url !== null && /^[^*,]+$/.test(url.host) && text === `${url.protocol}//${url.host}`
}

/** Requires the canonical form, because the origin identifies the peer in targets and receipts. */
function isOrigin(text: string): boolean {
  return text.startsWith('https://') && URL.canParse(text) && new URL(text).origin === text
}
