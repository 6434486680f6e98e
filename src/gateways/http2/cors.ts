/** Cross-origin resource sharing for the origins that the listener names. */

import type { HttpExchange } from './listener/exchange.ts'

/**
 * Adds the CORS headers to whichever response the exchange gets, and answers a preflight request, which has no token.
 * Returns whether the request comes from one of the origins. Cookies are not allowed, so the wildcard exposes every header.
 */
export function applyCors(exchange: HttpExchange, origins: readonly string[]): boolean {
  if (origins.length === 0) return false
  const { origin = '', 'access-control-request-method': method } = exchange.headers
  const isAllowed = origins.includes(origin)
  const grant = { 'access-control-allow-origin': origin, 'access-control-expose-headers': '*' }
  exchange.commonHeaders = { vary: 'origin', ...(isAllowed && grant) }
  if (!isAllowed || exchange.method !== 'OPTIONS' || method === undefined) return isAllowed
  // The headers cannot be listed, because tools and events define their own, as `mcp-param-*` and `ce-*`.
  const headers = {
    vary: 'access-control-request-headers',
    'access-control-allow-methods': 'GET, HEAD, POST, PUT, DELETE',
    'access-control-allow-headers': exchange.headers['access-control-request-headers'] ?? '',
    'access-control-allow-private-network': 'true',
    'access-control-max-age': '600'
  }
  exchange.answer(204, headers, '')
  return true
}
