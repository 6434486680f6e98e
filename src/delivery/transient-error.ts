/**
 * Recognises the errors that waiting can fix: a provider's outage or rate limit, and a network failure. It reads only
 * fields. Providers word an exhausted quota and a rate limit alike, so the text of an error decides nothing.
 */

import { fieldAt, headerOf, retryAfterOf, statusOf } from '../../protocols/error-fields.ts'
import { propertyOf, type RetryAdvice, type RetryOptions } from '../../protocols/errors.ts'

/** Bounds the search through the causes of an error. */
const MAX_ERRORS = 4_096
const MAX_DEPTH = 16

/** Where clients put a provider's or the system's name for an error. Some classes differ in nothing but their name. */
const LABEL_PATHS = ['code', 'type', 'name', 'constructor.name'].concat(
  ...['error', 'error.error', 'data.error', 'response.data.error'].map((at) => [`${at}.code`, `${at}.type`])
)

/** An exhausted quota has the status 429, and the user's abort may have a network failure or a timeout as its cause. */
const PERMANENT_LABELS: ReadonlySet<unknown> = new Set(['insufficient_quota', 'APIUserAbortError', 'ERR_CANCELED'])

const TRANSIENT_LABELS: ReadonlySet<unknown> = new Set([
  ...['ECONNRESET', 'ECONNREFUSED', 'ECONNABORTED', 'EPIPE', 'ETIMEDOUT', 'ENOTFOUND', 'EAI_AGAIN'],
  ...['EHOSTUNREACH', 'ENETUNREACH', 'ERR_NETWORK'],
  ...['UND_ERR_SOCKET', 'UND_ERR_CONNECT_TIMEOUT', 'UND_ERR_HEADERS_TIMEOUT', 'UND_ERR_BODY_TIMEOUT'],
  ...['TimeoutError', 'APIConnectionError', 'APIConnectionTimeoutError'],
  // An error in the middle of a stream has no status, or that of the response's start.
  ...['overloaded_error', 'api_error', 'rate_limit_error', 'server_error', 'rate_limit_exceeded']
])

export interface Transient {
  /** The least delay before the next call, in ms. */
  readonly retryAfter: number | undefined
}

/** Undefined unless the thrown value is transient. `now` is in ms since 1970. Never throws. */
export function transientOf(error: unknown, now: number): Transient | undefined {
  let left = MAX_ERRORS
  const judge = (one: unknown, depth: number): Transient | undefined => {
    if (typeof one !== 'object' || one === null || left-- <= 0 || depth > MAX_DEPTH) return undefined
    const verdict = verdictOf(one)
    if (verdict === false) return undefined
    const causes = causesOf(one).map((cause) => judge(cause, depth + 1))
    // One error that waiting cannot fix would fail the work in the end.
    if (verdict === undefined && (causes.length === 0 || causes.includes(undefined))) return undefined
    const longest = causes.reduce((ms, cause) => Math.max(ms, cause?.retryAfter ?? 0), 0)
    return { retryAfter: retryAfterOf(one, now) ?? (longest || undefined) }
  }
  try {
    return judge(error, 0)
  } catch {
    return undefined
  }
}

/** What a worker tells the sender about the error that a handler with these options has thrown. */
export function adviceFor(error: unknown, options: RetryOptions | undefined, now: number): RetryAdvice | undefined {
  const transient = transientOf(error, now)
  return transient === undefined ? options : { ...options, ...transient, transient: true }
}

/** Whether the error itself is transient. Undefined if only its causes can tell. */
function verdictOf(error: object): boolean | undefined {
  // A child has had retries of its own, and a send that has used its retries is as transient as its last error.
  if (fieldAt(error, 'child.agent') !== undefined) return false
  if (propertyOf(error, 'code') === 'ERR_MAX_RETRIES' && propertyOf(error, 'cause') !== undefined) return undefined
  const retryable = propertyOf(error, 'retryable')
  if (typeof retryable === 'boolean') return retryable
  if (typeof propertyOf(error, 'retryAfter') === 'number') return true
  const labels = LABEL_PATHS.map((path) => fieldAt(error, path))
  if (labels.some((label) => PERMANENT_LABELS.has(label))) return false
  const shouldRetry = headerOf(error, 'x-should-retry')
  if (shouldRetry === 'true' || shouldRetry === 'false') return shouldRetry === 'true'
  if (propertyOf(error, '$retryable') !== undefined || labels.includes('ThrottlingException')) return true
  const status = statusOf(error) ?? 0
  if (status >= 400 && status < 600) return status === 408 || status === 429 || (status >= 500 && status !== 501)
  return labels.some((label) => TRANSIENT_LABELS.has(label)) ? true : undefined
}

/** `lastError` is that of a client which has retried by itself. Its `errors` then has the earlier ones too. */
function causesOf(error: object): unknown[] {
  const cause = propertyOf(error, 'lastError') ?? propertyOf(error, 'cause')
  const errors = propertyOf(error, 'errors')
  return cause !== undefined ? [cause] : Array.isArray(errors) ? errors.slice(0, MAX_ERRORS) : []
}
