import { MeshError } from '../../../protocols/errors.ts'
import { isLoopback } from '../listener-config.ts'
import type { HttpExchange } from './exchange.ts'

const GATEWAY_ADVICE = 'Use 127.0.0.1 or localhost. Behind a proxy, set transports.http2.cleartext and tokens.'

/**
 * Protection against cross-site request forgery and DNS rebinding. A web page can reach a loopback port, and the
 * browser may add a client certificate, but the page cannot choose the Host, Origin and Sec-Fetch-Site headers.
 */
export class BrowserGuard {
  readonly #loopbackOnly: boolean
  readonly #hostAdvice: string
  #lastAllowedHost = 'localhost'

  /** Without `loopbackOnly` any Host is accepted. A server certificate or a token then defeats DNS rebinding. */
  constructor(loopbackOnly: boolean, hostAdvice = GATEWAY_ADVICE) {
    this.#hostAdvice = hostAdvice
    this.#loopbackOnly = loopbackOnly
  }

  /** Returns the reason to refuse a request, if there is one. */
  check({ authority = '', headers }: Pick<HttpExchange, 'authority' | 'headers'>): MeshError | undefined {
    if (this.#loopbackOnly && authority !== this.#lastAllowedHost) {
      if (
        !isLoopback(
          authority
            .toLowerCase()
            .replace(/:\d+$/, '')
            .replace(/^\[(.*)\]$/, '$1')
        )
      ) {
        return new MeshError(
          'ERR_FORBIDDEN',
          `The Host ${JSON.stringify(authority)} is not allowed. ${this.#hostAdvice}`
        )
      }
      this.#lastAllowedHost = authority
    }
    const { origin, 'sec-fetch-site': site } = headers
    if (site === 'same-origin') return undefined
    if ((site === undefined || site === 'none') && !isOtherPage(origin, authority)) return undefined
    return new MeshError('ERR_FORBIDDEN', 'Requests from web pages of another origin are not allowed')
  }
}

/** A browser sends a URL or `null`. A CloudEvents webhook sender may put its bare host name in the same header. */
function isOtherPage(origin: string | undefined, authority: string): boolean {
  if (origin === undefined) return false
  return origin.includes(':') ? URL.parse(origin)?.host !== authority : origin === 'null'
}
