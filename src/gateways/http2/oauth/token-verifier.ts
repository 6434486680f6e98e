import { hash } from 'node:crypto'
import type { Socket } from 'node:net'
import { TLSSocket } from 'node:tls'
import { errors, type JWTVerifyGetKey, type JWTVerifyOptions, type JWTVerifyResult, jwtVerify } from 'jose'
import { MeshError } from '../../../../protocols/errors.ts'
import { toOAuthName } from '../../../base/core/oauth-name.ts'
import type { Clock } from '../../../base/ports.ts'
import { audiencesOf, hasScope, markOfOtherKind } from './claims.ts'
import type { OAuthConfig } from './config.ts'
import type { IssuerKeys } from './issuer-keys.ts'

/** With a symmetric algorithm, a public key could serve as the signing secret. */
const ALGORITHMS = [
  ...['RS', 'PS', 'ES'].flatMap((family) => [256, 384, 512].map((bits) => family + bits)),
  'EdDSA',
  'Ed25519'
]
/** The permitted difference between the clocks of the issuer and the node. */
const CLOCK_TOLERANCE_SECONDS = 30
const JWT = /^[\w-]+\.[\w-]+\.[\w-]+$/

export interface VerifiedToken {
  readonly name: string
  /** Wall-clock time in ms from which the token is refused. */
  readonly expiresAt: number
}

/** Verifies JWT access tokens. It keeps no state per token or caller. */
export class TokenVerifier {
  readonly #config: OAuthConfig
  readonly #keys: IssuerKeys
  readonly #clock: Clock

  constructor(config: OAuthConfig, keys: IssuerKeys, clock: Clock) {
    this.#config = config
    this.#keys = keys
    this.#clock = clock
  }

  /**
   * Rejects with `ERR_UNTRUSTED` for an invalid token, `ERR_FORBIDDEN` for a missing scope, and `ERR_PEER_UNREACHABLE`
   * if the keys are unavailable.
   */
  async verify(token: string, socket: Socket): Promise<VerifiedToken> {
    if (!JWT.test(token)) throw invalidToken('it is neither a configured token nor a signed JWT')
    const verified = await this.#verifySigned(token).catch((error: Error) => {
      throw error instanceof MeshError ? error : invalidToken(reasonOf(error))
    })
    const claims = verified.payload
    const { claim, realm, scopes } = this.#config
    const accepted = [this.#config.audience].flat()
    if (!accepted.some((audience) => audiencesOf(claims).includes(audience)))
      throw invalidToken(mismatch('oauth.audience', 'aud', claims.aud))
    const mark = markOfOtherKind(verified, this.#config.idTokenClaims)
    if (mark !== undefined) throw invalidToken(`it is not an access token, because it has ${mark}`)
    for (const [method, value] of Object.entries(claims['cnf'] ?? {})) {
      if (method !== 'x5t#S256') throw invalidToken('its "cnf" claim binds it to a key, and DPoP is not supported')
      // The handshake proves possession of the key, so the certificate's issuer does not matter (RFC 8705 §6.2).
      const certificate = socket instanceof TLSSocket ? socket.getPeerX509Certificate() : undefined
      if (certificate === undefined || hash('sha256', certificate.raw, 'base64url') !== value)
        throw invalidToken('its "cnf" claim binds it to a certificate that the client has not presented')
    }
    const name = toOAuthName(claims[claim], realm)
    if (name === undefined) throw invalidToken(`its "${claim}" claim is missing, empty, too long or not a string`)
    // An unverified address may belong to another user.
    if (claim === 'email' && String(claims['email_verified']) === 'false') {
      throw invalidToken('its e-mail address is not verified')
    }
    const missing = scopes.find((scope) => !hasScope(claims, scope, accepted))
    if (missing !== undefined) throw new MeshError('ERR_FORBIDDEN', `The bearer token lacks the scope "${missing}"`)
    return { name, expiresAt: (claims.exp! + CLOCK_TOLERANCE_SECONDS) * 1_000 }
  }

  async #verifySigned(token: string): Promise<JWTVerifyResult> {
    try {
      // The keys are fetched only once the header has been accepted.
      return await this.#verifyWith(token, async (header, input) => (await this.#keys.current())(header, input))
    } catch (error) {
      // An issuer may also replace a key without changing its id.
      if (!(error instanceof errors.JWKSNoMatchingKey || error instanceof errors.JWSSignatureVerificationFailed)) {
        throw error
      }
      return this.#verifyWith(token, await this.#keys.refresh())
    }
  }

  async #verifyWith(token: string, keys: JWTVerifyGetKey): Promise<JWTVerifyResult> {
    const options: JWTVerifyOptions = {
      issuer: this.#config.issuer,
      algorithms: ALGORITHMS,
      requiredClaims: ['exp'],
      clockTolerance: CLOCK_TOLERANCE_SECONDS,
      currentDate: new Date(this.#clock.now())
    }
    try {
      return await jwtVerify(token, keys, options)
    } catch (error) {
      if (!(error instanceof errors.JWKSMultipleMatchingKeys)) throw error
      // A token without a key id matches both keys during a rotation.
      for await (const key of error) {
        try {
          return await jwtVerify(token, key, options)
        } catch (failure) {
          if (!(failure instanceof errors.JWSSignatureVerificationFailed)) throw failure
        }
      }
      throw new errors.JWSSignatureVerificationFailed()
    }
  }
}

/** Claims are checked after the signature, so a quoted value comes from the issuer. */
function reasonOf(error: Error): string {
  const isIssuer = error instanceof errors.JWTClaimValidationFailed && error.claim === 'iss'
  return isIssuer ? mismatch('oauth.issuer', 'iss', error.payload.iss) : error.message
}

function mismatch(setting: string, claim: string, value: unknown): string {
  return `"${setting}" does not match its "${claim}" claim, ${JSON.stringify(value) ?? 'which is missing'}`
}

function invalidToken(reason: string): MeshError {
  return new MeshError('ERR_UNTRUSTED', `The bearer token is invalid: ${reason.slice(0, 256)}`)
}
