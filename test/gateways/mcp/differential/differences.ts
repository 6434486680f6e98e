/** Every way in which a conversation through the mesh may differ from a direct one. docs/mcp.md lists the same. */

import { NAME } from './routes.ts'
import { type Json, parse, SPEC, stringify } from './wire.ts'
import type { Exchange } from './wire-client.ts'

const PREFIX = `${NAME}_`
const LIST_FIELDS = ['tools', 'prompts', 'resources', 'resourceTemplates']

/** The names of tools and prompts start with the name of the server. */
export function withPrefix(method: string, params: Json = {}): Json {
  if (method === 'tools/call' || method === 'prompts/get') return { ...params, name: PREFIX + params.name }
  if (params.ref?.type === 'ref/prompt') return { ...params, ref: { ...params.ref, name: PREFIX + params.ref.name } }
  return params
}

/** Reduces what a client received to the part that must be equal. */
export function comparable(exchange: Exchange, sameRevision: boolean): Json {
  const { response, requests, notifications } = parse(stringify(exchange)) as Exchange
  const { result } = response
  for (const item of result?.tools ?? result?.prompts ?? []) item.name = item.name.replace(PREFIX, '')
  for (const field of LIST_FIELDS) if (result?.[field] !== undefined) result[field] = repaired(result[field], field)
  // The 2025 revision requires this keyword, which Python omits for a recursive model.
  for (const { outputSchema } of result?.tools ?? [])
    if (outputSchema?.$ref !== undefined) outputSchema.type ??= 'object'
  // The gateway names itself as the server.
  removeMeta(result, `${SPEC}serverInfo`)
  // Only the 2026 revision has these fields.
  if (!sameRevision) for (const key of ['resultType', 'ttlMs', 'cacheScope']) delete result?.[key]
  // Only the 2025 revision has this one.
  if (!sameRevision) for (const tool of result?.tools ?? []) delete tool.execution
  return {
    response,
    requests: requests.map(({ method, params = {} }) => ({ method, params })),
    // The gateway's lists also change when agents join or leave.
    notifications: notifications.filter(({ method }) => !method.endsWith('/list_changed'))
  }
}

/** Reduces the parameters that a server received to the part that must be equal. */
export function comparableParams(received: Json): Json {
  const params = parse(stringify(received))
  // The host is the server's client, so it names itself and chooses its own progress tokens. It also adds a trace.
  const envelope = ['protocolVersion', 'clientInfo', 'clientCapabilities', 'logLevel'].map((key) => SPEC + key)
  removeMeta(params, ...envelope, 'progressToken', 'traceparent')
  return params
}

/** Half of a surrogate pair would make some clients reject a whole list. A contract holds no large integers. */
function repaired(json: unknown, field: string): unknown {
  if (typeof json === 'string') return json.toWellFormed()
  if (typeof json === 'bigint' && field === 'tools') return Number(json)
  if (Array.isArray(json)) return json.map((item) => repaired(item, field))
  if (typeof json !== 'object' || json === null) return json
  return Object.fromEntries(Object.entries(json).map(([key, value]) => [key.toWellFormed(), repaired(value, field)]))
}

function removeMeta(json: Json | undefined, ...keys: string[]): void {
  if (json?._meta === undefined) return
  for (const key of keys) delete json._meta[key]
  if (Object.keys(json._meta).length === 0) delete json._meta
}
