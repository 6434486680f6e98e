/** Interprets the HTTP failures of a hosted MCP server. */

import { InsufficientScopeError, ProtocolError, SdkHttpError } from '@modelcontextprotocol/client'
import { type ErrorCode, MeshError, propertyOf, toRemoteShape } from '../../../../protocols/errors.ts'

const MAX_QUOTED_BODY = 200
const CHECK_HEADERS = 'Check the "headers" of the server in mcp.servers.'
const REFUSALS: Readonly<Record<number, readonly [ErrorCode, string]>> = {
  401: ['ERR_FORBIDDEN', CHECK_HEADERS],
  403: ['ERR_FORBIDDEN', CHECK_HEADERS],
  413: ['ERR_MESSAGE_TOO_LARGE', 'Send smaller arguments.'],
  429: ['ERR_OVERLOADED', 'The call did not run. Try again later.']
}

export function isTransient(status: number): boolean {
  return status === 408 || status === 429 || status >= 500
}

export function statusOf(error: unknown): number | undefined {
  if (error instanceof InsufficientScopeError) return 403
  return error instanceof SdkHttpError ? error.status : undefined
}

/** MCP specifies 404 for an unknown session. Servers that follow the SDKs' examples answer 400 and name the session. */
export function isUnknownSession(error: unknown): boolean {
  const status = statusOf(error)
  return status === 404 || (status === 400 && /session|not initialized/i.test(bodyOf(error)))
}

/** The error that the caller should see. Errors that did not come from HTTP are returned as they are. */
export function callErrorOf(error: unknown): unknown {
  const status = statusOf(error)
  if (status === undefined) return isNetworkError(error) ? networkErrorOf(error) : error
  const body = bodyOf(error)
  const isRefusal = status in REFUSALS || isTransient(status)
  const answer = isRefusal ? undefined : jsonRpcErrorIn(body)
  if (answer !== undefined) return answer
  const [code, advice] =
    REFUSALS[status] ??
    (isRefusal ? ['ERR_HTTP', 'The call may have run.'] : ['ERR_PROTOCOL', 'Check the "url" of the server.'])
  const retryAfter = propertyOf(propertyOf(error, 'data'), 'retryAfter')
  const quoted = body.slice(0, MAX_QUOTED_BODY).replace(/\s+/g, ' ').trim().toWellFormed()
  const facts = [retryAfter && `Retry-After: ${retryAfter}`, quoted].filter(Boolean).join('; ')
  const message = `The MCP server answered with HTTP ${status}${facts && ` (${facts})`}. ${advice}`
  return new MeshError(code, message, { cause: error, details: { status } })
}

/** `fetch` reports a failed connection or body as a `TypeError` with a cause. */
function isNetworkError(error: unknown): error is TypeError {
  return error instanceof TypeError && error.cause !== undefined
}

function networkErrorOf(error: TypeError): MeshError {
  const { code, message } = toRemoteShape(error.cause)
  const text = `The connection to the MCP server failed (${message || code}). The call may have run.`
  return new MeshError('ERR_LINK_CLOSED', text, { cause: error })
}

function bodyOf(error: unknown): string {
  const text = propertyOf(propertyOf(error, 'data'), 'text')
  return typeof text === 'string' ? text : ''
}

/** An error without an id comes from the server's transport, and is not an answer to the request. */
function jsonRpcErrorIn(body: string): ProtocolError | undefined {
  try {
    const { id, error } = JSON.parse(body)
    if (typeof id !== 'number' || !Number.isInteger(error.code)) return undefined
    return new ProtocolError(error.code, String(error.message), error.data)
  } catch {
    return undefined
  }
}
