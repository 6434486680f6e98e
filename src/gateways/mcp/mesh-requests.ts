/** Options, retries and error mapping for the mesh requests that serve an MCP request. */

import { ProtocolError, ProtocolErrorCode, type ServerContext } from '@modelcontextprotocol/server'
import { receivedTrace } from '../../../protocols/envelope/trace.ts'
import { toRemoteShape } from '../../../protocols/errors.ts'
import type { RequestOptions } from '../../messaging/types.ts'

const MAX_ATTEMPTS = 3

/** There is no timeout, because an MCP client has its own and cancels the request when it expires. */
export function requestOptionsOf({ mcpReq, http }: ServerContext, type: string): RequestOptions {
  const headers = http?.req?.headers
  const trace =
    receivedTrace(mcpReq._meta?.traceparent, mcpReq._meta?.tracestate) ??
    receivedTrace(headers?.get('traceparent'), headers?.get('tracestate') ?? undefined)
  return { type, trace, signal: mcpReq.signal, timeout: Infinity }
}

/**
 * Repeats an idempotent call whose hosted server was lost. The mesh's own retry covers only the loss of a node, and
 * only until the first part of a stream.
 */
export async function withFailover<T>(call: () => Promise<T>): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await call()
    } catch (error) {
      const { code } = toRemoteShape(error)
      if (attempt === MAX_ATTEMPTS || (code !== 'ERR_LINK_CLOSED' && code !== 'ERR_STOPPED')) throw error
    }
  }
}

/** A hosted server's JSON-RPC error crosses the mesh with its code as decimal text. */
export function isJsonRpcError(error: unknown): boolean {
  return /^-?\d+$/.test(toRemoteShape(error).code)
}

export function toProtocolError(error: unknown): ProtocolError {
  const { code, message, retryable } = toRemoteShape(error)
  if (isJsonRpcError(error)) return new ProtocolError(Number(code), message)
  return new ProtocolError(ProtocolErrorCode.InternalError, `${code}: ${message}`, { code, retryable })
}
