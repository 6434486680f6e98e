/** Serves the JSON-RPC binding. It uses the SDK's transport handlers directly, because its router prints to the console. */

import { formatSSEErrorEvent, formatSSEEvent, SSE_HEADERS } from '@a2a-js/sdk'
import { LegacyJsonRpcTransportHandler } from '@a2a-js/sdk/compat/v0_3/server'
import { A2A_ERROR_CODE, A2AError, RequestMalformedError } from '@a2a-js/sdk/errors'
import { type A2ARequestHandler, JsonRpcTransportHandler, ServerCallContext, validateVersion } from '@a2a-js/sdk/server'
import { propertyOf } from '../../../protocols/errors.ts'
import type { ResponseWriter } from './response-writer.ts'
import type { Session } from './tasks/task-store.ts'
import { checkParts } from './wire-json.ts'

export const LEGACY_VERSION = '0.3'

export interface JsonRpcCall {
  /** The parsed body, or the error that says why it could not be read. */
  readonly body: unknown
  readonly version: string
  readonly session: Session
}

export async function serveJsonRpc(
  handler: A2ARequestHandler,
  { body, version, session }: JsonRpcCall,
  writer: ResponseWriter
): Promise<void> {
  const isLegacy = version === LEGACY_VERSION
  const failure = (error: object): object => {
    const { code, message, data } = session.refusal ?? {}
    return {
      jsonrpc: '2.0',
      id: propertyOf(body, 'id') ?? null,
      error: code === undefined ? error : { code, message, data }
    }
  }
  if (body instanceof RequestMalformedError) {
    return writer.json(failure({ code: A2A_ERROR_CODE.PARSE_ERROR, message: body.message }))
  }
  const [Transport, toError] = isLegacy
    ? [LegacyJsonRpcTransportHandler, LegacyJsonRpcTransportHandler.mapToLegacyJSONRPCError]
    : [JsonRpcTransportHandler, JsonRpcTransportHandler.mapToJSONRPCError]
  try {
    if (body instanceof A2AError) throw body
    validateVersion(version, await handler.getAgentCard(), 'JSONRPC')
    checkParts(body, isLegacy)
    const context = new ServerCallContext({ user: session, requestedVersion: version })
    const result = await new Transport(handler).handle(body as Record<string, unknown>, context)
    if (!(Symbol.asyncIterator in result)) {
      return writer.json(session.refusal ? failure(propertyOf(result, 'error') as object) : result)
    }
    // Clients of 0.3 expect even an immediate error as an event.
    if (isLegacy) openEvents(writer)
    const endsAtQuestion = propertyOf(body, 'method') === 'message/stream'
    for await (const event of result) {
      openEvents(writer)
      if (endsAtQuestion) markFinal(propertyOf(event, 'result'))
      writer.write(formatSSEEvent(event))
    }
  } catch (error) {
    if (writer.headersSent) writer.write(formatSSEErrorEvent(failure(toError(error))))
    else writer.json(failure(toError(error)))
  }
  writer.end()
}

/** In version 0.3, the last event of a stream is `final`. The SDK sets that only for terminal states. */
function markFinal(event: unknown): void {
  const isQuestion = propertyOf(propertyOf(event, 'status'), 'state') === 'input-required'
  if (isQuestion && propertyOf(event, 'kind') === 'status-update') Object.assign(event as object, { final: true })
}

function openEvents(writer: ResponseWriter): void {
  if (writer.headersSent) return
  for (const [name, value] of Object.entries(SSE_HEADERS)) writer.setHeader(name, value)
  writer.flushHeaders()
}
