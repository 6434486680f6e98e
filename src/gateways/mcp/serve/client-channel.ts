/** The way back to the client of one MCP request. */

import {
  CLIENT_CAPABILITIES_META_KEY,
  CLIENT_INFO_META_KEY,
  type JSONRPCMessage,
  LOG_LEVEL_META_KEY,
  type Server,
  type ServerContext
} from '@modelcontextprotocol/server'
import { isJsonObject } from '../../json-values.ts'
import type { ClientSession } from '../calls/client-session.ts'
import type { ClientChannel } from '../calls/hosted-calls.ts'
import { withDigits } from '../large-integers.ts'
import { traceOf } from '../mesh-requests.ts'
import type { ClientProfile, JsonObject } from '../relay/frames.ts'

/** The approximate size of a notification without its parameters. */
const NOTIFICATION_BYTES = 128

/** `maxBytes` limits the request's progress and logs, which the SDK buffers without bound. */
export function channelOf(
  server: Server,
  context: ServerContext,
  session: ClientSession,
  maxBytes: number
): ClientChannel {
  const { id, signal } = context.mcpReq
  const send = async (message: object): Promise<void> => {
    const full = withDigits({ jsonrpc: '2.0', ...message }) as JSONRPCMessage
    // This fails only if the client is gone, which also cancels the request.
    await server.transport?.send(full, { relatedRequestId: id }).catch(() => {})
  }
  let bytes = 0
  return {
    signal,
    trace: traceOf(context),
    profile: profileOf(server, context, session),
    ask: send,
    notify: async (notification) => {
      bytes += NOTIFICATION_BYTES + JSON.stringify(withDigits(notification.params ?? {})).length
      if (bytes <= maxBytes || notification.method === 'notifications/cancelled') await send(notification)
    }
  }
}

function isModern(server: Server): boolean {
  return (server.getNegotiatedProtocolVersion() ?? '') >= '2026'
}

function profileOf(server: Server, { mcpReq }: ServerContext, session: ClientSession): ClientProfile {
  if (!isModern(server)) return session.profile(server.getClientCapabilities())
  const envelope: JsonObject = mcpReq.envelope ?? {}
  const info = envelope[CLIENT_INFO_META_KEY]
  const logLevel = envelope[LOG_LEVEL_META_KEY] as string | undefined
  return {
    modern: true,
    capabilities: envelope[CLIENT_CAPABILITIES_META_KEY] as JsonObject,
    id: session.id,
    info: isJsonObject(info) ? info : undefined,
    logLevel,
    hasSetLogLevel: logLevel !== undefined
  }
}
