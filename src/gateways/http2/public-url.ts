/** Works out the URL at which clients reach the listener, which differs from its own behind a reverse proxy. */

import { isIPv6 } from 'node:net'
import { isLoopback } from '../listener-config.ts'
import { type Http2Config, hasCredentials } from './config.ts'
import type { HttpExchange } from './listener/exchange.ts'

type AddressedRequest = Pick<HttpExchange, 'authority' | 'headers' | 'session'>

const HOST = /^(?:\[[0-9a-f:.]+\]|[\w.-]{1,255})(?::\d{1,5})?$/i
/** Path segments that need no escaping in a URL or a quoted header value. `.` and `..` are excluded. */
const PREFIX = /^(?:\/(?!(?:\.|%2e){1,2}(?:\/|$))(?:[\w.~!$&'()*+;=:@-]|%[0-9a-f]{2})+)*$/i
const MAX_PREFIX_LENGTH = 1_024

/**
 * The `publicUrl` option takes precedence. Otherwise the URL comes from the request, so it may be used only in the
 * response to that request. Forwarded headers count only on a loopback listener with credentials, where the direct
 * client is a local proxy. An invalid header is ignored.
 */
export class PublicUrl {
  readonly #configured: URL | undefined
  readonly #trustsProxy: boolean
  readonly #cleartext: boolean
  readonly #scheme: string

  constructor(config: Http2Config) {
    const { publicUrl, listen, cert, cleartext } = config
    this.#configured = publicUrl === undefined ? undefined : new URL(publicUrl)
    this.#trustsProxy = listen !== undefined && isLoopback(listen.host) && hasCredentials(config)
    this.#cleartext = cleartext === true
    this.#scheme = cert === undefined ? 'http' : 'https'
  }

  /** The origin and the path prefix, without a trailing slash. */
  baseOf(request: AddressedRequest): string {
    return this.originOf(request) + this.prefixOf(request)
  }

  originOf(request: AddressedRequest): string {
    if (this.#configured !== undefined) return this.#configured.origin
    const { headers, authority, session } = request
    const scheme = this.#schemeOf(request)
    const forwarded = this.#trustsProxy ? firstOf(headers['x-forwarded-host']) : undefined
    const origin = toOrigin(scheme, forwarded) ?? toOrigin(scheme, authority)
    if (origin !== undefined) return origin
    const { localAddress = 'localhost', localPort = 0 } = session.socket
    return `${scheme}://${isIPv6(localAddress) ? `[${localAddress}]` : localAddress}:${localPort}`
  }

  /** The path that the proxy removes, such as `/mesh`, or an empty string. */
  prefixOf({ headers }: Pick<AddressedRequest, 'headers'>): string {
    if (this.#configured !== undefined) return this.#configured.pathname.replace(/\/$/, '')
    const forwarded = headers['x-forwarded-prefix']
    return this.#trustsProxy && forwarded !== undefined ? parsePrefix(String(forwarded)) : ''
  }

  /** Whether `host` is a name under which a proxy serves the listener. */
  isPublicHost(host: string, { headers, authority }: Pick<AddressedRequest, 'authority' | 'headers'>): boolean {
    const name = host.toLowerCase()
    if (name === this.#configured?.host) return true
    if (!this.#trustsProxy) return false
    const isProxied = this.#configured !== undefined || Object.keys(headers).some((it) => it.startsWith('x-forwarded-'))
    return isProxied && (host === authority || name === firstOf(headers['x-forwarded-host']))
  }

  /** `cleartext` declares a proxy that terminates TLS, so the scheme is taken from it on any address. */
  #schemeOf({ headers }: AddressedRequest): string {
    const forwarded = this.#trustsProxy || this.#cleartext ? firstOf(headers['x-forwarded-proto']) : undefined
    return forwarded === 'https' || forwarded === 'http' ? forwarded : this.#scheme
  }
}

/** Each proxy of a chain appends the prefix that it removed, so the public path has them all. */
export function parsePrefix(header: string): string {
  if (header.length > MAX_PREFIX_LENGTH) return ''
  const prefixes = header.split(',').map((each) => each.trim().replace(/\/$/, ''))
  return prefixes.every((each) => PREFIX.test(each)) ? prefixes.join('') : ''
}

/** Each proxy of a chain appends its own value, so the first is the one that the client used. */
function firstOf(header: string | string[] | undefined): string | undefined {
  return header === undefined ? undefined : String(header).split(',', 1)[0]!.trim().toLowerCase()
}

function toOrigin(scheme: string, host: string | undefined): string | undefined {
  return host !== undefined && HOST.test(host) ? URL.parse(`${scheme}://${host}`)?.origin : undefined
}
