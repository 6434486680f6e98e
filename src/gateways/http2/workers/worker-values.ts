/** Converts data and errors between a worker's JSON and the values that a handler on a node would have. */

import { MAX_DEPTH } from '../../../../protocols/envelope/values/kinds.ts'
import { ORIGINALS, propertyOf, toRemoteShape } from '../../../../protocols/errors.ts'
import type { DataMembers } from '../../../../protocols/http2/commands.ts'
import { type PARAMETERS, parseTime, type Query } from '../../../../protocols/http2/query.ts'
import type { ChildOptions } from '../../../agent/types.ts'
import { isJsonObject } from '../../json-values.ts'

/** Data as a member of a JSON event. */
export function dataMemberOf(data: unknown): DataMembers {
  return data instanceof Uint8Array ? { data_base64: Buffer.from(data).toString('base64') } : { data: data ?? null }
}

export function dataIn({ data, data_base64 }: DataMembers): unknown {
  return data_base64 === undefined ? data : new Uint8Array(Buffer.from(data_base64, 'base64'))
}

/** Throws `ERR_USAGE`. */
export function childOptionsOf({ name: _, agent: __, at, ...query }: Query<typeof PARAMETERS.child>): ChildOptions {
  return { ...query, ...(at !== undefined && { at: parseTime(at) }) } as ChildOptions
}

/** A handler on a node may have thrown any value, and the main fields of an `Error` are not enumerable. */
export function membersOf(error: unknown, outer: readonly unknown[] = []): object {
  const { name, message } = toRemoteShape(error)
  if (typeof error !== 'object' || Array.isArray(error) || outer.includes(error)) return { message }
  if (!(error instanceof Error)) return { ...error, message }
  const inner = (one: unknown): unknown => (one instanceof Error ? membersOf(one, [...outer, error]) : one)
  const [code, status, child, errors] = ['code', 'status', 'child', 'errors'].map((key) => propertyOf(error, key))
  const causes = { cause: inner(error.cause), errors: Array.isArray(errors) ? errors.map(inner) : errors }
  return { ...error, name, message, code, status, child, ...causes }
}

/**
 * The error that a worker has described. `causes` are the errors of calls that it wraps. A description does not say which
 * of its parts stand for them, so none is replaced. They follow its innermost cause, because it may have been cut.
 */
export function describedError(members: Record<string, unknown>, causes: readonly unknown[]): Error {
  const { name, message, cause, errors } = members
  const stack = `${typeof name === 'string' ? name : 'Error'}: ${message}`
  const fields = { stack, ...(withLowerCaseHeaders(members) as object) }
  if (causes.length > 0) {
    const isDescribed = isPlainObject(cause) || (Array.isArray(errors) && errors.some(isPlainObject))
    const isGroup = causes.length > 1 || Array.isArray(errors)
    if (isDescribed) Object.assign(innermostOf(fields), { cause: undefined, [ORIGINALS]: new Set(causes) })
    else Object.assign(fields, isGroup ? { cause: undefined, errors: causes } : { cause: causes[0] })
  }
  return Object.defineProperties(new Error(), Object.getOwnPropertyDescriptors(fields))
}

function innermostOf(error: Record<string, unknown>, depth = 0): object {
  const { cause } = error
  return depth < MAX_DEPTH && isPlainObject(cause) ? innermostOf(cause, depth + 1) : error
}

/** A worker's JSON spells header names as the server did. The errors that JavaScript clients throw need no change. */
export function withLowerCaseHeaders(error: unknown, depth = 0): unknown {
  if (!isPlainObject(error) || depth > MAX_DEPTH) return error
  const { headers, response, cause, errors } = error
  const lowered = isPlainObject(headers)
    ? Object.fromEntries(Object.entries(headers).map(([name, value]) => [name.toLowerCase(), value]))
    : headers
  const inner = (one: unknown): unknown => withLowerCaseHeaders(one, depth + 1)
  const group = Array.isArray(errors) && { errors: errors.map(inner) }
  return { ...error, headers: lowered, response: inner(response), cause: inner(cause), ...group }
}

function isPlainObject(value: unknown): value is Record<string, unknown> {
  return isJsonObject(value) && Object.getPrototypeOf(value) === Object.prototype
}
