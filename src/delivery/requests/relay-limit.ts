import { type ErrorCode, MeshError, wasThrown } from '../../../protocols/errors.ts'
import type { CallerComponents } from './outgoing-request.ts'

const CONNECTION_CODES = new Set([
  'ERR_LINK_CLOSED',
  'ERR_PEER_UNREACHABLE',
  'ERR_TIMEOUT',
  'ERR_CIRCUIT_OPEN',
  'ERR_NO_RESPONDERS'
])

/** Adds to the error of a call that a relay's limit has recently cut off a host of the agent. */
export function withRelayLimit({ host, router }: CallerComponents, agent: string, error: unknown): unknown {
  if (!(error instanceof MeshError) || !CONNECTION_CODES.has(error.code) || wasThrown(error)) return error
  for (const { target } of router.group(agent)?.members() ?? []) {
    const limit = host.relayLimitOf?.(target.locality.peer)
    if (limit === undefined) continue
    const { code, message, cause, details } = error
    return new MeshError(code as ErrorCode, `${message.replace(/\.$/, '')}. ${limit}`, {
      cause,
      ...(details && { details })
    })
  }
  return error
}
