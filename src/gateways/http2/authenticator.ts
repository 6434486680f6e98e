/** Authenticates HTTP clients by static bearer token or client certificate. */

import { createHash, timingSafeEqual } from 'node:crypto'
import type { TLSSocket } from 'node:tls'
import { isOAuthName } from '../../base/core/oauth-name.ts'
import { certifiedName } from '../../system/tls/names.ts'

export interface AuthenticatorOptions {
  /** Tokens by caller name. */
  tokens: Readonly<Record<string, string>>
  /** The name for clients without credentials. Undefined rejects them. */
  anonymous: string | undefined
}

/** A token takes precedence over a certificate. */
export class Authenticator {
  readonly #tokens: readonly (readonly [name: string, digest: Buffer])[]
  readonly #anonymous: string | undefined

  constructor({ tokens, anonymous }: AuthenticatorOptions) {
    this.#tokens = Object.entries(tokens).map(([name, token]) => [name, digestOf(token)])
    this.#anonymous = anonymous
  }

  /** Returns undefined if authentication fails. */
  nameOf(authorization: string | undefined, socket: Pick<TLSSocket, 'authorized' | 'getPeerX509Certificate'>) {
    if (authorization !== undefined) return this.#byToken(authorization)
    const name = socket.authorized ? certifiedName(socket.getPeerX509Certificate()?.subjectAltName) : undefined
    return name === undefined || isOAuthName(name) ? this.#anonymous : name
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
  return createHash('sha256').update(token).digest()
}
