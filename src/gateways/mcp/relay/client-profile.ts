/** What a client's profile allows it to be sent. */

import { propertyOf } from '../../../../protocols/errors.ts'
import { isJsonObject } from '../../json-values.ts'
import { APPS, declaresApps } from '../apps.ts'
import type { ClientProfile, JsonObject, RpcMessage } from './frames.ts'

/** In order of severity. */
export const LOG_LEVELS = ['debug', 'info', 'notice', 'warning', 'error', 'critical', 'alert', 'emergency']

/** The profile of an agent that calls a hosted server. It has no way to answer questions. */
export const PLAIN_CLIENT: ClientProfile = { modern: false, capabilities: {} }

/** The capabilities whose requests the bridge relays. */
export const RELAYED_CAPABILITIES = { elicitation: { form: {}, url: {} }, sampling: { tools: {} }, roots: {} }

/** Only log messages are filtered. One with an unknown level passes every threshold. */
export function wants({ logLevel }: Pick<ClientProfile, 'logLevel'>, { method, params }: RpcMessage): boolean {
  if (method !== 'notifications/message') return true
  const severity = LOG_LEVELS.indexOf(params?.level as string)
  return logLevel !== undefined && (severity < 0 || severity >= LOG_LEVELS.indexOf(logLevel))
}

/** The capability that a client lacks to answer a request, in the form of MCP's `requiredCapabilities`. */
export function missingCapability(declared: JsonObject, { method, params }: RpcMessage): JsonObject | undefined {
  const has = (name: string, member: string): boolean => propertyOf(declared[name], member) !== undefined
  if (method === 'roots/list') return declared.roots ? undefined : { roots: {} }
  if (method === 'sampling/createMessage') {
    if (params?.tools === undefined) return declared.sampling ? undefined : { sampling: {} }
    return has('sampling', 'tools') ? undefined : { sampling: { tools: {} } }
  }
  if (method !== 'elicitation/create') return undefined
  if (params?.mode === 'url') return has('elicitation', 'url') ? undefined : { elicitation: { url: {} } }
  // Clients of 2025-06-18 name no mode, and support forms.
  const hasForms = has('elicitation', 'form') || (isJsonObject(declared.elicitation) && !has('elicitation', 'url'))
  return hasForms ? undefined : { elicitation: { form: {} } }
}

/** The part of a client's capabilities that holds through the bridge. Changes of roots are not relayed. */
export function relayedPart({ elicitation, sampling, roots, extensions }: JsonObject): JsonObject {
  return {
    ...(declaresApps({ extensions }) && { extensions: APPS }),
    ...(isJsonObject(elicitation) && { elicitation }),
    ...(isJsonObject(sampling) && { sampling }),
    ...(isJsonObject(roots) && { roots: {} })
  }
}
