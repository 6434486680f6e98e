import type { JWTVerifyGetKey } from 'jose'
import { MeshError } from '../../../../protocols/errors.ts'
import { sleep } from '../../../base/deadline.ts'
import type { Clock } from '../../../base/ports.ts'
import type { OAuthConfig } from './config.ts'
import { downloadKeys } from './discovery.ts'

const REFRESH_AFTER_MS = 300_000
/** How long keys stay in use while the issuer is unreachable. */
const MAX_AGE_MS = 3_600_000
const MIN_INTERVAL_MS = 1_000
const DOWNLOAD_TIMEOUT_MS = 5_000

export interface IssuerKeysComponents {
  readonly clock: Clock
  readonly fetch: typeof fetch
  /** Called for each failed download. */
  onError(error: MeshError): void
}

/**
 * Cache of an issuer's public keys. Concurrent callers share one download, and downloads are at least a second apart,
 * so invalid tokens cannot flood the issuer. Both methods reject with `ERR_PEER_UNREACHABLE`.
 */
export class IssuerKeys {
  readonly #config: OAuthConfig
  readonly #components: IssuerKeysComponents
  #keys: JWTVerifyGetKey | undefined
  #loadedAt = Number.NEGATIVE_INFINITY
  #attemptedAt = Number.NEGATIVE_INFINITY
  #pending: Promise<JWTVerifyGetKey> | undefined
  #download: AbortController | undefined
  #stopped = false

  constructor(config: OAuthConfig, components: IssuerKeysComponents) {
    this.#config = config
    this.#components = components
  }

  async current(): Promise<JWTVerifyGetKey> {
    const keys = this.#keys
    const age = this.#components.clock.monotonic() - this.#loadedAt
    if (keys === undefined || age > MAX_AGE_MS) return this.refresh()
    if (age <= REFRESH_AFTER_MS) return keys
    const refreshed = this.refresh().catch(() => keys)
    // After one failure, requests no longer wait for the issuer.
    return this.#attemptedAt > this.#loadedAt ? keys : refreshed
  }

  /** Waits for the next permitted download instead of failing, so a token with a new key is accepted at first use. */
  refresh(): Promise<JWTVerifyGetKey> {
    this.#pending ??= this.#load().finally(() => {
      this.#pending = undefined
    })
    return this.#pending
  }

  stop(): void {
    this.#stopped = true
    this.#download?.abort()
  }

  async #load(): Promise<JWTVerifyGetKey> {
    const { clock, fetch, onError } = this.#components
    const delay = this.#attemptedAt + MIN_INTERVAL_MS - clock.monotonic()
    if (delay > 0) await sleep(clock, delay)
    const download = new AbortController()
    this.#download = download
    if (this.#stopped) download.abort()
    const timer = clock.after(DOWNLOAD_TIMEOUT_MS, () =>
      download.abort(new Error(`timed out after ${DOWNLOAD_TIMEOUT_MS} ms`))
    )
    try {
      this.#keys = await downloadKeys(this.#config, (url) =>
        fetch(url, { signal: download.signal, redirect: 'manual' })
      )
      this.#loadedAt = this.#attemptedAt = clock.monotonic()
      return this.#keys
    } catch (cause) {
      this.#attemptedAt = clock.monotonic()
      const problem = `Cannot load the keys of the OAuth issuer ${this.#config.issuer}: ${(cause as Error).message}`
      const error = new MeshError('ERR_PEER_UNREACHABLE', `${problem}. Check transports.http2.oauth.`, { cause })
      if (!this.#stopped) onError(error)
      throw error
    } finally {
      timer.cancel()
    }
  }
}
