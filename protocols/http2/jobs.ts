/** Parses the failure reports that HTTP workers send. */

import type { DecodeLimit } from '../envelope/decoded-size/check.ts'
import { parsePlain } from '../envelope/json.ts'
import { MeshError } from '../errors.ts'

/** The body of `POST /jobs/{id}/fail`. */
export interface JobFailure {
  message?: string
  name?: string
  code?: string
  /** False gives a message up at once. */
  retry?: boolean
  /** Time in ms before a message is retried. */
  delay?: number
}

/** The JSON types of the members of a `JobFailure`. */
export const FAILURE_MEMBERS: Readonly<Record<string, string>> = {
  message: 'string',
  name: 'string',
  code: 'string',
  retry: 'boolean',
  delay: 'number'
}

/** An empty body is a failure without details. Throws `ERR_MALFORMED`. */
export function parseFailure(body: Uint8Array, limit?: DecodeLimit): JobFailure {
  const value = body.length === 0 ? {} : parsePlain(body, limit)
  const isObject = typeof value === 'object' && value !== null && !Array.isArray(value)
  if (isObject && Object.entries(value).every(([name, member]) => typeof member === FAILURE_MEMBERS[name])) return value
  const members = Object.entries(FAILURE_MEMBERS).map(([name, type]) => `${name} (${type})`)
  throw new MeshError('ERR_MALFORMED', `A failure must be a JSON object with any of ${members.join(', ')}.`)
}
