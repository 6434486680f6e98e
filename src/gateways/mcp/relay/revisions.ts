/** Adapts a call to the revisions that its client and its server speak. */

import { randomUUID } from 'node:crypto'
import {
  CLIENT_CAPABILITIES_META_KEY,
  CLIENT_INFO_META_KEY,
  LOG_LEVEL_META_KEY,
  PROTOCOL_VERSION_META_KEY,
  ProtocolErrorCode,
  SERVER_INFO_META_KEY
} from '@modelcontextprotocol/client'
import { abortable } from '../../../base/deadline.ts'
import type { Clock } from '../../../base/ports.ts'
import { isJsonObject } from '../../json-values.ts'
import { pause } from '../../timers.ts'
import { IMPLEMENTATION } from '../conventions.ts'
import { TASKS_EXTENSION } from '../tasks/frames.ts'
import { relayedPart } from './client-profile.ts'
import { type ClientProfile, formatHandle, type JsonObject, type Outcome, type RpcMessage } from './frames.ts'
import type { RelayedCall } from './relayed-call.ts'

/** The pause before a round that carries only state. */
const ROUND_PAUSE_MS = 250
const MISSING_CAPABILITY = -32_021

/** The `_meta` of a request to a 2026 server. Calls that may become tasks take another path. */
export function envelopeOf({ modern, capabilities, info, logLevel }: ClientProfile, version: string): JsonObject {
  const declared = modern ? { ...capabilities } : relayedPart(capabilities)
  if (isJsonObject(declared.extensions)) declared.extensions = without(declared.extensions, TASKS_EXTENSION)
  return {
    [PROTOCOL_VERSION_META_KEY]: version,
    [CLIENT_INFO_META_KEY]: info ?? IMPLEMENTATION,
    [CLIENT_CAPABILITIES_META_KEY]: declared,
    ...(logLevel !== undefined && { [LOG_LEVEL_META_KEY]: logLevel })
  }
}

/**
 * Runs a call on a 2026 server. A 2026 client answers an `input_required` result itself, and returns to this host by the
 * handle in its state. For any other client, the questions are asked here and the request is repeated.
 */
export async function runRounds(
  call: RelayedCall,
  params: JsonObject,
  send: (params: JsonObject) => Promise<Outcome>,
  clock: Clock
): Promise<Outcome> {
  for (let outcome = await send(params); ; ) {
    if (!('result' in outcome)) return outcome
    const result = withoutEnvelope(outcome.result, call.profile)
    if (outcome.result.resultType !== 'input_required') return { result }
    const { inputRequests, requestState } = result
    if (call.profile.modern) {
      if (typeof requestState === 'string')
        result.requestState = formatHandle({ ...call.address, id: '' }) + requestState
      return { result }
    }
    const requests = Object.entries(isJsonObject(inputRequests) ? inputRequests : {})
    if (requests.length === 0) await pause(clock, ROUND_PAUSE_MS, call.signal)
    const inputResponses: [string, JsonObject][] = []
    const answers = requests.map(([key, request]) => [key, ask(call, request as RpcMessage)] as const)
    for (const [key, pending] of answers) {
      const answer = await abortable(pending, call.signal)
      if ('error' in answer) return answer
      inputResponses.push([key, answer.result])
    }
    const responses = requests.length > 0 ? Object.fromEntries(inputResponses) : undefined
    outcome = await send({ ...params, inputResponses: responses, requestState })
  }
}

/** A 2026 client is told which capability it lacked, if its call to a 2025 server failed after a refused question. */
export function withMissingCapability({ profile, missing }: RelayedCall, outcome: Outcome): Outcome {
  const hasFailed = 'error' in outcome || outcome.result.isError === true
  if (!profile.modern || missing === undefined || !hasFailed) return outcome
  const message = `The call needs a capability that the client has not declared: ${Object.keys(missing)}.`
  return { error: { code: MISSING_CAPABILITY, message, data: { requiredCapabilities: missing } } }
}

export function invalidState(): Outcome {
  const message = 'The requestState is invalid or has expired. Start the call again.'
  return { error: { code: ProtocolErrorCode.InvalidParams, message, data: { reason: 'invalid_request_state' } } }
}

function without(object: JsonObject, ...keys: string[]): JsonObject {
  return Object.fromEntries(Object.entries(object).filter(([key]) => !keys.includes(key)))
}

/** Removes a key from `_meta`, and `_meta` itself if nothing else is in it. */
export function withoutMeta(object: JsonObject, key: string): JsonObject {
  if (!isJsonObject(object._meta) || !(key in object._meta)) return object
  const _meta = without(object._meta, key)
  return Object.keys(_meta).length === 0 ? without(object, '_meta') : { ...object, _meta }
}

/** The gateway names itself as the server. */
function withoutEnvelope(result: JsonObject, { modern }: ClientProfile): JsonObject {
  const rest = withoutMeta(result, SERVER_INFO_META_KEY)
  return modern ? { ...rest } : without(rest, 'resultType', 'ttlMs', 'cacheScope')
}

function ask(call: RelayedCall, { method, params }: RpcMessage): Promise<Outcome> {
  // Revision 2025-11-25 requires this id, and later ones have dropped it.
  const full = params?.mode === 'url' ? { elicitationId: randomUUID(), ...params } : params
  return new Promise((resolve) => call.ask({ method, params: full }, resolve))
}
