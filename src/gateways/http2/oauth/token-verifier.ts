import { errors, type JWTPayload, type JWTVerifyGetKey, type JWTVerifyOptions, jwtVerify } from 'jose'
import { MeshError } from '../../../../protocols/errors.ts'
import { toOAuthName } from '../../../base/core/oauth-name.ts'
import type { Clock } from '../../../base/ports.ts'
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
  async verify(token: string): Promise<VerifiedToken> {
    if (!JWT.test(token)) throw invalidToken('it is neither a configured token nor a signed JWT')
    const claims = await this.#claimsOf(token).catch((error: Error) => {
      throw error instanceof MeshError ? error : invalidToken(reasonOf(error))
    })
    const { claim, realm, scopes } = this.#config
    const name = toOAuthName(claims[claim], realm)
    if (name === undefined) throw invalidToken(`its "${claim}" claim is missing, empty, too long or not a string`)
    // An unverified address may belong to another user.
    if (claim === 'email' && String(claims['email_verified']) === 'false') {
      throw invalidToken('its e-mail address is not verified')
    }
    const granted = [claims['scope'], claims['scp']]
      .flat()
      .flatMap((it) => (typeof it === 'string' ? it.split(' ') : []))
    const missing = scopes.find((scope) => !granted.includes(scope))
    if (missing !== undefined) throw new MeshError('ERR_FORBIDDEN', `The bearer token lacks the scope "${missing}"`)
    return { name, expiresAt: (claims.exp! + CLOCK_TOLERANCE_SECONDS) * 1_000 }
  }

  async #claimsOf(token: string): Promise<JWTPayload> {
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

  async #verifyWith(token: string, keys: JWTVerifyGetKey): Promise<JWTPayload> {
    const options: JWTVerifyOptions = {
      issuer: this.#config.issuer,
      audience: this.#config.audience,
      algorithms: ALGORITHMS,
      requiredClaims: ['exp'],
      clockTolerance: CLOCK_TOLERANCE_SECONDS,
      currentDate: new Date(this.#clock.now())
    }
    try {
      return (await jwtVerify(token, keys, options)).payload
    } catch (error) {
      if (!(error instanceof errors.JWKSMultipleMatchingKeys)) throw error
      // A token without a key id matches both keys during a rotation.
      for await (const key of error) {
        try {
          return (await jwtVerify(token, key, options)).payload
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
  if (!(error instanceof errors.JWTClaimValidationFailed) || error.reason !== 'check_failed') return error.message
  const { claim, payload } = error
  if (claim !== 'aud' && claim !== 'iss') return error.message
  const setting = claim === 'aud' ? 'oauth.audience' : 'oauth.issuer'
  return `"${setting}" does not match its "${claim}" claim, ${JSON.stringify(payload[claim])}`
}

function invalidToken(reason: string): MeshError {
  return new MeshError('ERR_UNTRUSTED', `The bearer token is invalid: ${reason.slice(0, 256)}`)
}
