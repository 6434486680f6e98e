/** Parses request bodies that are JSON objects with known members. */

import type { DecodeLimit } from '../envelope/decoded-size/check.ts'
import { parsePlain } from '../envelope/json/json.ts'
import { MeshError } from '../errors.ts'

/** The JSON type of each member. The OpenAPI document is built from the same tables. */
export type MemberTypes = Readonly<Record<string, 'string' | 'number' | 'boolean' | 'object' | 'any'>>

/** All members are optional, and an empty body has none. `subject` starts the message of `ERR_MALFORMED`. */
export function parseMembers(subject: string, types: MemberTypes, body: Uint8Array, limit?: DecodeLimit): object {
  const value = body.length === 0 ? {} : parsePlain(body, limit)
  const isObject = typeof value === 'object' && value !== null && !Array.isArray(value)
  const isValid = ([name, member]: [string, unknown]): boolean => types[name] === 'any' || types[name] === typeof member
  const invalid = isObject ? Object.entries(value).find((entry) => !isValid(entry)) : undefined
  if (isObject && invalid === undefined) return value
  const members = Object.entries(types).map(([name, type]) => `${name} (${type})`)
  const culprit = invalid === undefined ? '' : ` Correct or remove ${JSON.stringify(invalid[0].slice(0, 100))}.`
  throw new MeshError('ERR_MALFORMED', `${subject} must be a JSON object with any of ${members.join(', ')}.${culprit}`)
}
