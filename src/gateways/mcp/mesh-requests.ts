/** Traces, retries and error mapping for the mesh requests that serve an MCP request. */

import { ProtocolError, ProtocolErrorCode, type ServerContext } from '@modelcontextprotocol/server'
import type { TraceContext } from '../../../protocols/envelope/message/message.ts'
import { receivedTrace } from '../../../protocols/envelope/message/trace.ts'
import { propertyOf, toRemoteShape } from '../../../protocols/errors.ts'

const MAX_ATTEMPTS = 3

export function traceOf({ mcpReq, http }: ServerContext): TraceContext | undefined {
  const headers = http?.req?.headers
  return (
    receivedTrace(mcpReq._meta?.traceparent, mcpReq._meta?.tracestate) ??
    receivedTrace(headers?.get('traceparent'), headers?.get('tracestate') ?? undefined)
  )
}

export function invalidParams(message: string): ProtocolError {
  return new ProtocolError(ProtocolErrorCode.InvalidParams, message)
}

/** Throws the JSON-RPC error for invalid parameters. */
export function stringIn(params: Readonly<Record<string, unknown>>, key: string): string {
  const value = params[key]
  if (typeof value === 'string') return value
  throw invalidParams(`The parameter "${key}" must be a string.`)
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
  const data = propertyOf(propertyOf(error, 'details'), 'data')
  if (isJsonRpcError(error)) return new ProtocolError(Number(code), message, data)
  return new ProtocolError(ProtocolErrorCode.InternalError, `${code}: ${message}`, { code, retryable })
}
