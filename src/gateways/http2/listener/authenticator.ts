/** Authenticates HTTP clients by static bearer token or client certificate. */

import { hash, timingSafeEqual } from 'node:crypto'
import type { TLSSocket } from 'node:tls'
import { isOAuthName } from '../../../base/core/oauth-name.ts'
import type { certifiedName } from '../../../system/tls/names.ts'

export interface AuthenticatorOptions {
  /** Tokens by caller name. */
  tokens: Readonly<Record<string, string>>
  /** The name for clients without credentials. Undefined rejects them. */
  anonymous: string | undefined
  /** Given only if clients are asked for certificates, because the parser is slow to load. */
  certifiedName?: typeof certifiedName | undefined
}

/** A token takes precedence over a certificate. */
export class Authenticator {
  readonly #tokens: readonly (readonly [name: string, digest: Buffer])[]
  readonly #options: AuthenticatorOptions

  constructor(options: AuthenticatorOptions) {
    this.#tokens = Object.entries(options.tokens).map(([name, token]) => [name, digestOf(token)])
    this.#options = options
  }

  /** Returns undefined if authentication fails. */
  nameOf(authorization: string | undefined, socket: Pick<TLSSocket, 'authorized' | 'getPeerX509Certificate'>) {
    if (authorization !== undefined) return this.#byToken(authorization)
    const certificate = socket.authorized ? socket.getPeerX509Certificate() : undefined
    const name = certificate && this.#options.certifiedName?.(certificate)
    return name === undefined || isOAuthName(name) ? this.#options.anonymous : name
  }

  /** Compares against every token in constant time. */
  #byToken(authorization: string): string | undefined {
    const given = digestOf(/^Bearer +(.*)$/i.exec(authorization)?.[1] ?? '')
    let found: string | undefined
    for (const [name, digest] of this.#tokens) if (timingSafeEqual(digest, given)) found = name
    return found
  }
}

function digestOf(token: string): Buffer {
  return hash('sha256', token, 'buffer')
}
