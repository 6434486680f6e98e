/**
 * Recognises the errors that waiting can fix: a provider's outage or rate limit, and a network failure. It reads the
 * client's own verdict and the error's fields. Providers word an exhausted quota and a rate limit alike, so their text
 * decides nothing.
 */

import { fieldAt, headerOf, retryAfterOf, statusOf } from '../../protocols/error-fields.ts'
import { originalsOf, propertyOf, type RetryAdvice, type RetryOptions } from '../../protocols/errors.ts'

/** Bounds the search through the causes of an error. */
const MAX_ERRORS = 4_096
const MAX_DEPTH = 16

/** Where clients put the error from the body of a response, or from an event of a stream. */
const BODY_PATHS = ['error', 'error.error', 'data', 'data.error', 'data.response.error', 'response.data.error']

/** Where clients put a provider's or the system's name for an error. Some classes differ in nothing but their name. */
const LABEL_PATHS = ['code', 'type', 'name', 'constructor.name'].concat(
  ...BODY_PATHS.map((at) => [`${at}.code`, `${at}.type`, `${at}.details.error_code`])
)

const PERMANENT_LABELS: ReadonlySet<unknown> = new Set([
  // An exhausted quota has the status 429.
  ...['insufficient_quota', 'enforced_spend_limit_reached', 'contract_spend_limit_reached'],
  // The user's abort may have a network failure or a timeout as its cause.
  ...['APIUserAbortError', 'ERR_CANCELED']
])

/** AWS throttles with the status 400. */
const THROTTLING_LABELS: ReadonlySet<unknown> = new Set([
  'Throttling',
  'ThrottlingException',
  'ProvisionedThroughputExceededException'
])

const RATE_LIMIT_LABELS: readonly unknown[] = ['rate_limit_error', 'rate_limit_exceeded']

/** No connection came about, so no request was sent. */
const UNCONNECTED_LABELS: readonly unknown[] = [
  ...['ECONNREFUSED', 'ENOTFOUND', 'EAI_AGAIN', 'EHOSTUNREACH', 'EHOSTDOWN', 'ENETUNREACH', 'ENETDOWN'],
  ...['EADDRNOTAVAIL', 'UND_ERR_CONNECT_TIMEOUT']
]

/** The codes of a wrong URL and of a failed TLS handshake. */
const UNSENT_CODE = /^ERR_INVALID_URL$|^ERR_SSL_WRONG_VERSION_NUMBER$|CERT|^UNABLE_TO_VERIFY_LEAF_SIGNATURE$/

/** A proxy has stopped waiting, but the provider behind it may go on. */
const PROXY_TIMEOUTS: readonly unknown[] = [504, 524]

/** The codes of stream events that reject the request itself. The AI SDK makes up a 500 for them, and would retry. */
const REJECTION_LABEL = /refusal|content_filter|_policy|image/

/** The clients of OpenAI and Anthropic write these messages themselves. A minifier renames the classes. */
const CLIENT_CLASSES: ReadonlyMap<unknown, string> = new Map([
  ['Request timed out.', 'APIConnectionTimeoutError'],
  ['Request was aborted.', 'APIUserAbortError']
])

/** These decide only if there is no error status, because some servers give a 400 the type `api_error`. */
const TRANSIENT_LABELS: ReadonlySet<unknown> = new Set([
  ...UNCONNECTED_LABELS,
  ...['ECONNRESET', 'ECONNABORTED', 'EPIPE', 'ETIMEDOUT', 'ERR_NETWORK'],
  ...['UND_ERR_SOCKET', 'UND_ERR_HEADERS_TIMEOUT', 'UND_ERR_BODY_TIMEOUT'],
  ...['UND_ERR_RES_CONTENT_LENGTH_MISMATCH', 'APIConnectionError', 'APIConnectionTimeoutError'],
  // An error in the middle of a stream has no status, or that of the response's start.
  ...['overloaded_error', 'api_error', 'timeout_error', 'server_error', 'server_is_overloaded'],
  ...RATE_LIMIT_LABELS
])

const paidErrors = new WeakSet<object>()

export interface Transient {
  /** The least delay before the next call, in ms. */
  readonly retryAfter: number | undefined
}

/** Undefined unless the thrown value is transient. `now` is in ms since 1970. Never throws. */
export function transientOf(error: unknown, now: number): Transient | undefined {
  let left = MAX_ERRORS
  const judge = (one: unknown, depth: number): Transient | undefined => {
    if (left-- <= 0 || depth > MAX_DEPTH || typeof one !== 'object' || one === null) return undefined
    const verdict = verdictOf(one)
    if (verdict === false) return undefined
    const causes = causesOf(one, left + 1).map((cause) => judge(cause, depth + 1))
    // One error that waiting cannot fix would fail the work in the end.
    if (verdict === undefined && (causes.length === 0 || causes.includes(undefined))) return undefined
    const longest = causes.reduce((ms, cause) => Math.max(ms, cause?.retryAfter ?? 0), 0)
    return { retryAfter: retryAfterOf(one, now) ?? (longest || undefined) }
  }
  return judge(error, 0)
}

/** Whether a transient error, or one of its causes, is a provider's rate limit. Never throws. */
export function isRateLimit(error: unknown): boolean {
  const isLabel = (label: unknown): boolean => THROTTLING_LABELS.has(label) || RATE_LIMIT_LABELS.includes(label)
  return withCauses(error).some((one) => errorStatusOf(one) === 429 || labelsOf(one).some(isLabel))
}

/** Whether the error shows that no request was served: none was sent, or each got an error status. Never throws. */
export function isRefusal(error: unknown): boolean {
  let left = MAX_ERRORS
  const judge = (one: unknown, depth: number): boolean => {
    if (left-- <= 0 || depth > MAX_DEPTH || typeof one !== 'object' || one === null) return false
    const [status, code, syscall] = [statusOf(one), propertyOf(one, 'code'), propertyOf(one, 'syscall')]
    // The AI SDK makes up these statuses for a response that has begun well.
    if (propertyOf(one, 'name') === 'AI_StreamProviderError') return false
    if (status === 500 && propertyOf(one, 'isRetryable') === false && !headerOf(one, 'x-should-retry')) return false
    if (status !== undefined) return status >= 400 && !PROXY_TIMEOUTS.includes(status)
    if (syscall === 'connect' || UNCONNECTED_LABELS.includes(code)) return true
    if (typeof code === 'string' && UNSENT_CODE.test(code)) return true
    const members = membersOf(one, left + 1)
    const causes = members.length > 0 ? members : causesOf(one, 1)
    return causes.length > 0 && causes.every((cause) => judge(cause, depth + 1))
  }
  return judge(error, 0)
}

/** Notes that the call which has thrown this error had reported a use. */
export function markPaid(error: unknown): void {
  if (typeof error === 'object' && error !== null) paidErrors.add(error)
}

/** Yields the error and its causes, outermost first, up to `MAX_ERRORS` in all. */
function* withCauses(error: unknown): Generator<object> {
  const errors = new Set([error])
  for (const one of errors) {
    if (typeof one !== 'object' || one === null) continue
    yield one
    for (const cause of causesOf(one, MAX_ERRORS - errors.size)) if (errors.size < MAX_ERRORS) errors.add(cause)
  }
}

/** What a worker tells the sender about the error that a handler with these options has thrown. */
export function adviceFor(error: unknown, options: RetryOptions | undefined, now: number): RetryAdvice | undefined {
  const transient = transientOf(error, now)
  if (transient === undefined) return options
  const paid = withCauses(error).some((one) => paidErrors.has(one))
  return { ...options, ...transient, transient: true, ...(paid && { paid }) }
}

/** Whether the error itself is transient. Undefined if only its causes can tell. */
function verdictOf(error: object): boolean | undefined {
  // A child has had retries of its own, and a send that has used its retries is as transient as its last error.
  if (fieldAt(error, 'child.agent') !== undefined) return false
  if (propertyOf(error, 'code') === 'ERR_MAX_RETRIES' && propertyOf(error, 'cause') !== undefined) return undefined
  const retryable = propertyOf(error, 'retryable')
  if (typeof retryable === 'boolean') return retryable
  const retryAfter = propertyOf(error, 'retryAfter')
  if (typeof retryAfter === 'number' && retryAfter >= 0) return true
  const labels = labelsOf(error)
  if (labels.some((label) => PERMANENT_LABELS.has(label))) return false
  const shouldRetry = headerOf(error, 'x-should-retry')
  if (shouldRetry === 'true' || shouldRetry === 'false') return shouldRetry === 'true'
  if (propertyOf(error, '$retryable') || labels.some((label) => THROTTLING_LABELS.has(label))) return true
  const status = errorStatusOf(error)
  const isRetryable = clientVerdictOf(error, status)
  if (isRetryable === true) return status !== 501 && !(status === 500 && isEvent(error) && labels.some(isRejection))
  // Without a status, the AI SDK says false of everything that it does not know.
  if (status !== undefined)
    return isRetryable !== false && (status === 408 || status === 429 || (status >= 500 && status !== 501))
  // Clients wrap any failure of `fetch` in this class, including an untrusted certificate and a wrong URL.
  if (labels.includes('APIConnectionError') && fieldAt(error, 'cause.name') === 'TypeError') return undefined
  if (propertyOf(error, '$fault') === 'server' || isRequestTimeout(error)) return true
  return labels.some((label) => TRANSIENT_LABELS.has(label)) ? true : undefined
}

function labelsOf(error: object): unknown[] {
  const labels = LABEL_PATHS.map((path) => fieldAt(error, path))
  if (!isApiError(error) || statusOf(error) !== undefined || propertyOf(error, 'error') !== undefined) return labels
  return [...labels, CLIENT_CLASSES.get(propertyOf(error, 'message')) ?? 'APIConnectionError']
}

/** Whether it has the fields that the clients of OpenAI and Anthropic give each of their errors, even if undefined. */
function isApiError(error: object): boolean {
  try {
    return ['status', 'headers', 'requestID', 'error'].every((key) => key in error)
  } catch {
    // A proxy threw.
    return false
  }
}

/** Whether the client would retry. Those of OpenAI and Anthropic have no flag, and also retry a lock's timeout. */
function clientVerdictOf(error: object, status: number | undefined): unknown {
  // The AI SDK would retry any failure of `fetch`, including an untrusted certificate. Its cause tells more.
  if (status === undefined && propertyOf(error, 'name') === 'AI_APICallError' && propertyOf(error, 'cause'))
    return undefined
  return status === 409 && isApiError(error) ? true : propertyOf(error, 'isRetryable')
}

/** The 4xx or 5xx status of the response, or else the one that an event of a stream has as its code. */
function errorStatusOf(error: object): number | undefined {
  return [statusOf(error), ...BODY_PATHS.map((at) => fieldAt(error, `${at}.code`))].find(
    (code): code is number => typeof code === 'number' && code >= 400 && code < 600
  )
}

/** Whether the AI SDK has made the error from an event of a stream. */
function isEvent(error: object): boolean {
  const type = fieldAt(error, 'responseHeaders.content-type')
  return (
    propertyOf(error, 'name') === 'AI_StreamProviderError' ||
    (typeof type === 'string' && type.startsWith('text/event-stream'))
  )
}

function isRejection(label: unknown): boolean {
  return typeof label === 'string' && REJECTION_LABEL.test(label)
}

/** That of `AbortSignal.timeout()` or of the AWS SDK. Other libraries use the name for a wait that may never succeed. */
function isRequestTimeout(error: object): boolean {
  if (propertyOf(error, 'name') !== 'TimeoutError') return false
  return propertyOf(error, 'code') === DOMException.TIMEOUT_ERR || propertyOf(error, '$metadata') !== undefined
}

/** `lastError` is that of a client which has retried by itself. Its `errors` then has the earlier ones too. */
function causesOf(error: object, limit: number): unknown[] {
  const cause = propertyOf(error, 'lastError') ?? propertyOf(error, 'cause')
  return cause !== undefined && cause !== null ? [cause] : membersOf(error, limit)
}

function membersOf(error: object, limit: number): unknown[] {
  const errors = propertyOf(error, 'errors')
  try {
    const members = Array.isArray(errors) && errors.length > 0 ? errors : originalsOf(error)
    return Array.from({ length: Math.min(members.length, limit) }, (_, at) => members[at])
  } catch {
    // A proxy or a getter threw.
    return []
  }
}
