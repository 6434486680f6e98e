import { MeshError } from '../../../../protocols/errors.ts'
import { Media } from '../../../../protocols/http2/constants.ts'
import { problemOf } from '../../../../protocols/http2/problem.ts'
import { MAX_TIMER } from '../../../base/config-schema.ts'
import type { Clock } from '../../../base/ports.ts'
import { gatedFetch } from '../../../system/gated-fetch.ts'
import type { GatewayComponents } from '../../gateway.ts'
import type { RefusalReporter } from '../../refusal-reporter.ts'
import type { HttpExchange } from '../listener/exchange.ts'
import type { HttpMount } from '../mount.ts'
import { type PublicUrl, parsePrefix } from '../public-url.ts'
import { refuse, usageProblem } from '../refuse.ts'
import type { OAuthConfig } from './config.ts'
import { IssuerKeys } from './issuer-keys.ts'
import { TokenVerifier } from './token-verifier.ts'

const METADATA_PATH = '/.well-known/oauth-protected-resource'

export interface ProtectedResourceOptions {
  config: OAuthConfig
  publicUrl: PublicUrl
  mounts: readonly HttpMount[]
  refusals: RefusalReporter
}

/** The listener as an OAuth resource server: bearer tokens and challenges (RFC 6750), and metadata (RFC 9728). */
export class ProtectedResource {
  readonly #options: ProtectedResourceOptions
  /** Paths such as `/mcp`, which are resources of their own. All other paths belong to the listener's URL. */
  readonly #endpoints: ReadonlySet<string>
  readonly #clock: Clock
  readonly #keys: IssuerKeys
  readonly #verifier: TokenVerifier

  constructor({ clock, gate }: GatewayComponents, options: ProtectedResourceOptions) {
    const { config, mounts, refusals } = options
    this.#options = options
    this.#endpoints = new Set(mounts.flatMap(({ paths }) => paths).filter((path) => /^\/\w+$/.test(path)))
    this.#clock = clock
    const onError = (error: MeshError): void => refusals.note(config.issuer, error)
    this.#keys = new IssuerKeys(config, { clock, fetch: gatedFetch(gate), onError })
    this.#verifier = new TokenVerifier(config, this.#keys, clock)
  }

  /** Returns the caller's name, or refuses the request. The result holds for this request only. */
  async authenticate(exchange: HttpExchange): Promise<string | undefined> {
    const token = /^Bearer +(.+)$/i.exec(exchange.headers.authorization ?? '')?.[1]
    if (token === undefined) {
      return this.#challenge(exchange, new MeshError('ERR_UNTRUSTED', 'The request has no bearer token'))
    }
    try {
      const { name, expiresAt } = await this.#verifier.verify(token, exchange.session.socket)
      exchange.scheduleExpiry = (expire) =>
        this.#clock.after(Math.max(0, Math.min(expiresAt - this.#clock.now(), MAX_TIMER)), expire)
      return name
    } catch (error) {
      const { code } = error as MeshError
      if (code === 'ERR_UNTRUSTED') return this.#challenge(exchange, error as MeshError, 'invalid_token')
      if (code === 'ERR_FORBIDDEN') return this.#challenge(exchange, error as MeshError, 'insufficient_scope')
      // The cause may name internal addresses, so only the node's event has it.
      const unavailable = new MeshError('ERR_PEER_UNREACHABLE', "The OAuth issuer's keys are unavailable. Retry later.")
      return refuse(exchange, { ...problemOf(unavailable), status: 503, retryable: true }, { 'retry-after': '5' })
    }
  }

  /** Answers a request for metadata. Returns false if the request is for another path. */
  serveMetadata(exchange: HttpExchange): boolean {
    const path = pathOf(exchange)
    const suffix = path.slice(METADATA_PATH.length).replace(/\/$/, '')
    if (!path.startsWith(METADATA_PATH) || parsePrefix(suffix) !== suffix) return false
    if (exchange.method !== 'GET' && exchange.method !== 'HEAD') {
      refuse(exchange, usageProblem(405, `${path} accepts only GET, HEAD`), { allow: 'GET, HEAD' })
      return true
    }
    const { issuer, scopes } = this.#options.config
    const metadata = {
      resource: this.#resourceOf(exchange, suffix),
      authorization_servers: [issuer],
      bearer_methods_supported: ['header'],
      ...(scopes.length > 0 && { scopes_supported: scopes })
    }
    exchange.answer(200, { 'content-type': Media.json, 'cache-control': 'no-store' }, JSON.stringify(metadata))
    return true
  }

  stop(): void {
    this.#keys.stop()
  }

  /** RFC 9728 puts the whole public path after the well-known one, so the suffix may include the proxy's prefix. */
  #resourceOf(exchange: HttpExchange, suffix: string): string {
    const prefix = this.#options.publicUrl.prefixOf(exchange)
    const hasPrefix = !this.#endpoints.has(suffix) && `${suffix}/`.startsWith(`${prefix}/`)
    return this.#options.publicUrl.originOf(exchange) + (hasPrefix ? '' : prefix) + suffix
  }

  #challenge(exchange: HttpExchange, error: MeshError, reason?: string): undefined {
    const { config, publicUrl, refusals } = this.#options
    refusals.note(exchange.session.address, error)
    const path = pathOf(exchange)
    const url = publicUrl.baseOf(exchange) + METADATA_PATH + (this.#endpoints.has(path) ? path : '')
    const parameters = Object.entries({ resource_metadata: url, error: reason, scope: config.scopes.join(' ') })
      .filter(([, value]) => value)
      .map(([name, value]) => `${name}="${value}"`)
    return refuse(exchange, problemOf(error), { 'www-authenticate': `Bearer ${parameters.join(', ')}` })
  }
}

function pathOf({ path }: HttpExchange): string {
  return path.split('?', 1)[0]!
}
