import { MeshError } from '../../../protocols/errors.ts'
import { isLoopback } from '../listener-config.ts'
import type { HttpExchange } from './listener/exchange.ts'
import type { PublicUrl } from './public-url.ts'

type GuardedRequest = Pick<HttpExchange, 'authority' | 'headers'>

/**
 * Protection against cross-site request forgery and DNS rebinding. A web page can reach a loopback port, and the
 * browser may add a client certificate, but the page cannot choose the Host, Origin and Sec-Fetch-Site headers.
 */
export class BrowserGuard {
  readonly #loopbackOnly: boolean
  readonly #hostAdvice: string
  readonly #proxy: Pick<PublicUrl, 'isPublicHost'> | undefined
  #lastAllowedHost = 'localhost'

  /** Without `loopbackOnly` any Host is accepted. A server certificate or a token then defeats DNS rebinding. */
  constructor(loopbackOnly: boolean, hostAdvice: string, proxy?: Pick<PublicUrl, 'isPublicHost'>) {
    this.#hostAdvice = hostAdvice
    this.#loopbackOnly = loopbackOnly
    this.#proxy = proxy
  }

  /** Returns the reason to refuse a request, if there is one. `isAllowedOrigin` leaves only the check of the Host. */
  check(request: GuardedRequest, isAllowedOrigin = false): MeshError | undefined {
    const { authority = '', headers } = request
    if (this.#loopbackOnly && authority !== this.#lastAllowedHost) {
      if (isLoopback(hostnameOf(authority))) this.#lastAllowedHost = authority
      else if (!this.#proxy?.isPublicHost(authority, request)) {
        const message = `The Host ${JSON.stringify(authority)} is not allowed. ${this.#hostAdvice}`
        return new MeshError('ERR_FORBIDDEN', message)
      }
    }
    const site = headers['sec-fetch-site']
    if (isAllowedOrigin || site === 'same-origin') return undefined
    if ((site === undefined || site === 'none') && !this.#isOtherPage(request)) return undefined
    const advice = this.#proxy === undefined ? '' : ' List the origin in transports.http2.origins.'
    return new MeshError('ERR_FORBIDDEN', `Requests from web pages of another origin are not allowed.${advice}`)
  }

  /** A browser sends a URL or `null`. A CloudEvents webhook sender may put its bare host name in the same header. */
  #isOtherPage(request: GuardedRequest): boolean {
    const { origin } = request.headers
    if (origin === undefined) return false
    if (!origin.includes(':')) return origin === 'null'
    const host = URL.parse(origin)?.host
    return host === undefined || (host !== request.authority && !this.#proxy?.isPublicHost(host, request))
  }
}

function hostnameOf(authority: string): string {
  return authority
    .toLowerCase()
    .replace(/:\d+$/, '')
    .replace(/^\[(.*)\]$/, '$1')
}
