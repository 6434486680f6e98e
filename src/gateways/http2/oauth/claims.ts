/** Decides what the claims of a verified JWT permit: its kind, audience and scopes. */

import type { JWTPayload, JWTVerifyResult } from 'jose'

/** The header types of access tokens: that of RFC 9068 with its variants, and the generic ones. */
const ACCESS_TYPE = /^(?:application\/)?(?:[\w-]+-)?at\+jwt$/i
const GENERIC_TYPE = /^(?:application\/)?(?:jwt|jws|jose)$/i
/** The claims in which issuers such as Keycloak and Cognito name a token's kind. */
const KIND_CLAIMS = ['typ', 'token_use', 'token_type', 'tokenName']
const ACCESS_KIND = /^(?:bearer|access)(?:_token)?$/i
const OTHER_KIND = /^(?:(?:serialized-)?id|refresh|offline|logout)(?:_token)?$/i
const GUID = /^[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}$/i

/** The header or claim that shows a JWT to be something other than an access token (RFC 8725 §3.11 and §3.12). */
export function markOfOtherKind(
  { protectedHeader, payload }: JWTVerifyResult,
  idTokenClaims: boolean
): string | undefined {
  const type = String(protectedHeader.typ ?? 'JWT')
  if (!ACCESS_TYPE.test(type) && !GENERIC_TYPE.test(type)) return `the type ${JSON.stringify(type)}`
  const claimLike = (kind: RegExp): string | undefined => KIND_CLAIMS.find((it) => kind.test(String(payload[it])))
  const other = claimLike(OTHER_KIND)
  if (other !== undefined) return `the "${other}" claim "${payload[other]}"`
  // Logout tokens and other security events (RFC 8417).
  if (Object.keys(Object(payload['events'])).some((key) => /^(?:https?|urn):/.test(key))) return 'an "events" claim'
  if (ACCESS_TYPE.test(type) || claimLike(ACCESS_KIND) !== undefined) return undefined
  // Some issuers copy the nonce into access tokens.
  const isScoped = 'scope' in payload || 'scp' in payload
  const mark = ['at_hash', 'c_hash', 's_hash', ...(isScoped ? [] : ['nonce'])].find((claim) => claim in payload)
  if (mark !== undefined && !idTokenClaims)
    return `the "${mark}" claim of an ID token. If the issuer's access tokens have it too, set oauth.idTokenClaims`
  // Entra ID gives both kinds the same audience, and names the client only in access tokens.
  const isFromEntra = 'uti' in payload && 'tid' in payload
  return isFromEntra && !isScoped && !payload['azp'] && !payload['appid'] ? 'no "azp" or "appid" claim' : undefined
}

/** A Cognito access token has no `aud` unless the client asked for a resource, and is then for its client ID. */
export function audiencesOf({ aud, token_use: use, client_id: client }: JWTPayload): unknown[] {
  return [aud ?? (use === 'access' ? client : undefined) ?? []].flat()
}

/**
 * Entra ID is asked for `RESOURCE/NAME` and writes only `NAME`, so that counts in a token for that resource alone.
 * The name `.default` stands for whatever scopes or roles the client has been granted there.
 */
export function hasScope(claims: JWTPayload, scope: string, accepted: readonly string[]): boolean {
  const wordsOf = (...values: unknown[]): string[] =>
    values.flat().flatMap((it) => (typeof it === 'string' ? (it.match(/[^ ]+/g) ?? []) : []))
  const granted = wordsOf(claims['scope'], claims['scp'])
  if (granted.includes(scope)) return true
  const [, resource, name] = /^(\w+:\/\/.*[^/])\/+([^/]+)$/.exec(scope) ?? []
  if (resource === undefined) return false
  // Its v2.0 tokens name the resource by its client ID, which cannot be told from a second one.
  const bare = resource.replace('api://', '')
  const [clientId, second] = [bare, ...accepted].filter((it) => GUID.test(it))
  const aliases: unknown[] = [resource, `${resource}/`, bare, second === undefined && clientId]
  if (!audiencesOf(claims).every((audience) => aliases.includes(audience))) return false
  return name === '.default' ? granted.length + wordsOf(claims['roles']).length > 0 : granted.includes(name!)
}
