/** Reads the facts that common HTTP and model clients put on their errors. Nothing here throws. */

import { propertyOf } from './errors.ts'
import { MAX_RETRY_AFTER } from './jobs/constants.ts'

const STATUS_PATHS = ['status', 'statusCode', 'response.status', '$metadata.httpStatusCode']
const HEADER_PATHS = ['headers', 'responseHeaders', 'response.headers', '$response.headers']
const REQUEST_ID_PATHS = ['requestId', 'requestID', 'request_id', '$metadata.requestId']

/** `path` has names that are separated by dots. It may end in a header of a `Headers` object. */
export function fieldAt(error: unknown, path: string): unknown {
  return path.split('.').reduce(memberOf, error)
}

/** The HTTP status of the failed request. */
export function statusOf(error: unknown): number | undefined {
  return STATUS_PATHS.map((path) => fieldAt(error, path)).find(Number.isInteger) as number | undefined
}

/** A header of the failed request's response. `name` is in lower case. */
export function headerOf(error: unknown, name: string): string | undefined {
  return HEADER_PATHS.map((path) => fieldAt(error, `${path}.${name}`)).find(isText)
}

export function requestIdOf(error: unknown): string | undefined {
  const own = REQUEST_ID_PATHS.map((path) => fieldAt(error, path)).find(isText)
  return own ?? headerOf(error, 'x-request-id') ?? headerOf(error, 'request-id')
}

/** The delay that the error or its response asks for, in ms. `now` is in ms since 1970. */
export function retryAfterOf(error: unknown, now: number): number | undefined {
  const header = headerOf(error, 'retry-after')
  const ms = [
    propertyOf(error, 'retryAfter'),
    numberIn(headerOf(error, 'retry-after-ms')),
    1_000 * numberIn(header),
    Math.max(0, Date.parse(header?.endsWith('GMT') ? header : '') - now)
  ].find((value): value is number => typeof value === 'number' && value >= 0)
  return ms === undefined ? undefined : Math.min(Math.ceil(ms), MAX_RETRY_AFTER)
}

function numberIn(text: string | undefined): number {
  return text?.trim() ? Number(text) : Number.NaN
}

function memberOf(value: unknown, key: string): unknown {
  try {
    return propertyOf(value, Symbol.toStringTag) === 'Headers' ? (value as Headers).get(key) : propertyOf(value, key)
  } catch {
    return undefined
  }
}

function isText(value: unknown): value is string {
  return typeof value === 'string'
}
