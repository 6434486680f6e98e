import * as v from 'valibot'
import { flag, nonEmpty } from '../../../base/config-schema.ts'
import { isLoopback } from '../../listener-config.ts'

/** Options under `transports.http2.oauth`. A caller is named `@oauth.` followed by the value of `claim`. */
export interface OAuthOptions {
  /** The authorization server's URL, exactly as in the `iss` claim of its tokens. */
  issuer: string
  /** The value that the `aud` claim must contain, or a list of which it must contain one. */
  audience: string | readonly string[]
  /** The URL of the issuer's public keys. Default: the `jwks_uri` in the issuer's metadata. */
  jwksUrl?: string | undefined
  /** The claim that identifies the caller. Default `sub`. */
  claim?: string | undefined
  /** Scopes that every token must have. Clients are told to request them. Default: none. */
  scopes?: readonly string[] | undefined
  /** Names the callers `@oauth-REALM.…`. Set it if the gateways of one mesh use different issuers or claims. */
  realm?: string | undefined
  /** Accepts tokens with the claims of ID tokens, for an issuer whose access tokens have them too. Default false. */
  idTokenClaims?: boolean | undefined
}

const SECURE_URL = 'must be an https URL, or an http URL on loopback, without credentials'
const AUDIENCE = 'must be the "aud" claim of the tokens, or a list of such values'
const SCOPE = 'must be one scope, without spaces or quotes'
const REALM = 'must be 1 to 32 letters, digits, hyphens or underscores'

const secureUrl = v.pipe(v.string(SECURE_URL), v.check(isSecureUrl, SECURE_URL))
const audience = nonEmpty(AUDIENCE)

export const oauth = v.strictObject(
  {
    issuer: v.pipe(secureUrl, v.regex(/^[^?#\s]*$/, 'must have no query, fragment or spaces')),
    audience: v.union([audience, v.pipe(v.array(audience), v.minLength(1, AUDIENCE))], AUDIENCE),
    jwksUrl: v.optional(secureUrl),
    claim: v.optional(nonEmpty('must be the name of a claim, such as sub'), 'sub'),
    scopes: v.optional(v.array(v.pipe(v.string(SCOPE), v.regex(/^[!#-[\]-~]+$/, SCOPE)), 'must be a list'), []),
    realm: v.optional(v.pipe(v.string(REALM), v.regex(/^[\w-]{1,32}$/, REALM))),
    idTokenClaims: v.optional(flag, false)
  },
  'must be an object with issuer and audience'
)

export type OAuthConfig = v.InferOutput<typeof oauth>

/** Keys that cross a network without TLS could be replaced on the way. */
export function isSecureUrl(text: string): boolean {
  const url = URL.parse(text)
  if (url === null || url.username !== '' || url.password !== '') return false
  return url.protocol === 'https:' || (url.protocol === 'http:' && isLoopback(url.hostname.replace(/^\[|\]$/g, '')))
}
