/** Maps message data to and from JSON for the MCP and A2A bridges, with the tagged forms of the envelope. */

import { toJson } from '../../protocols/envelope/json/json.ts'
import { MAX_DEPTH } from '../../protocols/envelope/values/kinds.ts'
import { lower } from '../../protocols/envelope/values/tags.ts'

/**
 * A `Date`, `bigint`, `Map`, `Set`, bytes or non-finite number becomes a tagged form such as `{ "$bigint": "0x1" }`. So
 * that results match their JSON Schemas, undefined properties are omitted, a lone undefined becomes null and -0 becomes
 * 0. Throws `ERR_UNREPRESENTABLE` for anything that a message cannot carry.
 */
export function toJsonValue(data: unknown): unknown {
  const { value, tagged } = toJson(data ?? null)
  return tagged ? simplify(value) : value
}

/** Decodes tagged forms. It may modify `json`. Throws `ERR_MALFORMED` for an invalid form or excessive nesting. */
export function fromJsonValue(json: unknown): unknown {
  return lower(json)
}

/** Whether any key starts with `$`. Excessive nesting also counts, so that `fromJsonValue` rejects it. */
export function mayHaveTags(json: unknown, depth = 0): boolean {
  if (typeof json !== 'object' || json === null) return false
  if (depth > MAX_DEPTH) return true
  if (Array.isArray(json)) return json.some((item) => mayHaveTags(item, depth + 1))
  return Object.entries(json).some(([key, value]) => key.startsWith('$') || mayHaveTags(value, depth + 1))
}

/** Returns a copy of parsed JSON in which each bigint is replaced. The caller must have bounded the depth. */
export function mapBigints(json: unknown, replace: (value: bigint) => unknown): unknown {
  if (typeof json === 'bigint') return replace(json)
  if (Array.isArray(json)) return json.map((item) => mapBigints(item, replace))
  return isJsonObject(json) ? mapValues(json, (value) => mapBigints(value, replace)) : json
}

/** Returns an empty object if `json` is not an object. */
export function mapValues(json: unknown, map: (value: unknown, key: string) => unknown): Record<string, unknown> {
  const entries = Object.entries(isJsonObject(json) ? json : {})
  return Object.fromEntries(entries.map(([key, value]) => [key, map(value, key)]))
}

export function isJsonObject(json: unknown): json is Record<string, unknown> {
  return typeof json === 'object' && json !== null && !Array.isArray(json)
}

function simplify(json: unknown): unknown {
  if (Array.isArray(json)) return json.map(simplify)
  if (!isJsonObject(json)) return json
  if (isTagged(json, '$number') && json.$number === '-0') return 0
  const defined = Object.entries(json).filter(([, value]) => !isTagged(value, '$undefined'))
  return Object.fromEntries(defined.map(([key, value]) => [key, simplify(value)]))
}

function isTagged(json: unknown, tag: string): boolean {
  return isJsonObject(json) && tag in json && Object.keys(json).length === 1
}
