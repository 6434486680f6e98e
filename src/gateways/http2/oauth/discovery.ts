/** Downloads an issuer's JSON Web Key Set, which it finds through RFC 8414 or OpenID Connect metadata. */

import { createLocalJWKSet, type JSONWebKeySet, type JWTVerifyGetKey } from 'jose'
import { readBody } from '../../bounded-body.ts'
import { isSecureUrl, type OAuthConfig } from './config.ts'

const MAX_DOCUMENT_BYTES = 2 ** 20

type Get = (url: string) => Promise<Response>

export async function downloadKeys({ issuer, jwksUrl }: OAuthConfig, get: Get): Promise<JWTVerifyGetKey> {
  const url = jwksUrl ?? (await discoverJwksUrl(issuer, get))
  return createLocalJWKSet((await readJson(url, get)) as JSONWebKeySet)
}

async function discoverJwksUrl(issuer: string, get: Get): Promise<string> {
  const { origin, pathname } = new URL(issuer)
  const path = pathname.replace(/\/$/, '')
  const failures: string[] = []
  for (const url of [
    `${origin}${path}/.well-known/openid-configuration`,
    `${origin}/.well-known/oauth-authorization-server${path}`,
    `${origin}/.well-known/openid-configuration${path}`
  ].filter((url, index, all) => all.indexOf(url) === index)) {
    try {
      return jwksUrlIn(await readJson(url, get), issuer)
    } catch (error) {
      failures.push((error as Error).message)
    }
  }
  throw new Error(failures.join('; '))
}

function jwksUrlIn(metadata: unknown, issuer: string): string {
  const { issuer: named, jwks_uri: url } = Object(metadata) as Record<string, unknown>
  if (named !== issuer) throw new Error(`its metadata names the issuer ${quote(named)}`)
  // Only an issuer on loopback may direct the node to plain HTTP.
  if (typeof url === 'string' && isSecureUrl(url) && (/^https:/i.test(url) || /^http:/i.test(issuer))) return url
  throw new Error(`the jwks_uri in its metadata is ${quote(url)}, not an https URL`)
}

async function readJson(url: string, get: Get): Promise<unknown> {
  try {
    const response = await get(url)
    if (response.status !== 200) {
      await response.body?.cancel()
      throw new Error(`status ${response.status}`)
    }
    return JSON.parse(new TextDecoder().decode(await readBody(response.body!, MAX_DOCUMENT_BYTES)))
  } catch (error) {
    const { message, cause } = error as Error
    throw new Error(`${url}: ${(cause instanceof Error && cause.message) || message}`, { cause: error })
  }
}

function quote(value: unknown): string {
  return typeof value === 'string' ? JSON.stringify(value.slice(0, 256)) : 'missing'
}
