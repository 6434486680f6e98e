/** The history of a job's attempts, and the errors in it. Both travel and are stored as JSON text. */

import * as f from '../envelope/control/fields.ts'
import { propertyOf, toRemoteShape } from '../errors.ts'

/** An error with its stack and causes. Only clients that may read the job's record get it. */
export interface AttemptError {
  readonly name: string
  readonly code: string
  readonly message: string
  /** The HTTP status and the provider's id of the failed request, if the error has them. */
  readonly status?: number | undefined
  readonly requestId?: string | undefined
  /** Present if the handler threw the error. */
  readonly stack?: string | undefined
  readonly cause?: AttemptError | undefined
}

/** One attempt of a job that has ended. */
export interface JobAttempt {
  /** Counts from 1, and continues after `retry()`. */
  readonly attempt: number
  /** The worker's peer ID. */
  readonly worker: string
  /** Missing if the job succeeded at its first attempt, or if the attempt started during a change of leader. */
  readonly startedAt?: number | undefined
  readonly endedAt: number
  /**
   * `'crashed'` means that the worker died or that contact with it was lost, and `'blocked'` that the cause was a
   * blocked event loop. `'interrupted'` is a graceful stop. `'unfinished'` means that an exactly-once job has
   * committed, but its handler did not return.
   */
  readonly outcome:
    | 'succeeded'
    | 'unfinished'
    | 'failed'
    | 'postponed'
    | 'interrupted'
    | 'crashed'
    | 'blocked'
    | 'cancelled'
  readonly error?: AttemptError | undefined
  /** The step or child whose error the handler threw or wrapped, or else a step that was running when it failed. */
  readonly step?: string | undefined
}

/** The error of an attempt as its worker reports it. */
export type Trace = AttemptError & Pick<JobAttempt, 'step'>

export const MAX_HISTORY_ATTEMPTS = 10
export const MAX_HISTORY_BYTES = 20_480
export const MAX_TRACE_BYTES = 4_096
const MAX_CAUSES = 4
/** Where the common HTTP and model clients put these facts. */
const STATUS_PATHS = ['status', 'statusCode', 'response.status', '$metadata.httpStatusCode']
const REQUEST_ID_PATHS = [
  'requestId',
  'requestID',
  'request_id',
  '$metadata.requestId',
  ...['headers', 'responseHeaders', 'response.headers'].flatMap((at) => [`${at}.x-request-id`, `${at}.request-id`])
]
const READABLE_ATTEMPT = f.lenient(f.map({ attempt: f.count, endedAt: f.count }))

/** Shortens the texts of any thrown value until it fits `MAX_TRACE_BYTES`. Never throws. */
export function encodeTrace(error: unknown, step?: string, source?: unknown): string {
  for (let chars = MAX_TRACE_BYTES; ; chars >>= 1) {
    const trace = traceOf(error, chars, MAX_CAUSES, source)
    const json = JSON.stringify({ ...trace, step: step?.slice(0, chars).toWellFormed() })
    if (Buffer.byteLength(json) <= MAX_TRACE_BYTES) return json
  }
}

/** An invalid trace is ignored, so that the outcome itself still counts. */
export function decodeTrace(json: unknown): Trace | undefined {
  const value = parseWithin(json, MAX_TRACE_BYTES)
  const step = propertyOf(value, 'step')
  if (typeof propertyOf(value, 'message') !== 'string') return undefined
  return JSON.parse(encodeTrace(value, typeof step === 'string' ? step : undefined))
}

function fieldsAt(error: unknown, paths: readonly string[]): unknown[] {
  return paths.map((path) => path.split('.').reduce(memberOf, error))
}

/** Also reads a header of a `Headers` object. */
function memberOf(value: unknown, key: string): unknown {
  try {
    return propertyOf(value, Symbol.toStringTag) === 'Headers' ? (value as Headers).get(key) : propertyOf(value, key)
  } catch {
    return undefined
  }
}

/** `source` has the status and the request id. */
function traceOf(error: unknown, chars: number, causes: number, source: unknown = error): AttemptError {
  const cut = (text: string, length = chars >> 2): string => text.slice(0, length).toWellFormed()
  const { name, code, message } = toRemoteShape(error)
  const stack = propertyOf(error, 'stack')
  // A failed connection is an `AggregateError` with an empty message.
  const cause = propertyOf(error, 'cause') ?? propertyOf(propertyOf(error, 'errors'), '0') ?? undefined
  const requestId = fieldsAt(source, REQUEST_ID_PATHS).find((field) => typeof field === 'string')
  return {
    name: cut(name),
    code: cut(code),
    message: cut(message),
    status: fieldsAt(source, STATUS_PATHS).find(Number.isInteger) as number | undefined,
    requestId: requestId && cut(requestId),
    // A stack begins with the message, which must not push out the frames.
    stack:
      typeof stack === 'string'
        ? cut(
            stack.replace(message, () => cut(message)),
            chars
          )
        : undefined,
    cause: cause === undefined || causes === 0 ? undefined : traceOf(cause, chars, causes - 1)
  }
}

/** Drops the oldest attempts that exceed the limits. */
export function encodeHistory(attempts: readonly JobAttempt[]): string {
  for (let first = Math.max(0, attempts.length - MAX_HISTORY_ATTEMPTS); ; first++) {
    const json = JSON.stringify(attempts.slice(first))
    if (Buffer.byteLength(json) <= MAX_HISTORY_BYTES) return json
  }
}

/** Only a leader writes a history. An unreadable one is empty, because it must never stop a job. */
export function decodeHistory(json: unknown): JobAttempt[] {
  const attempts = parseWithin(json, MAX_HISTORY_BYTES)
  return Array.isArray(attempts) ? attempts.filter(READABLE_ATTEMPT.decode) : []
}

function parseWithin(json: unknown, bytes: number): unknown {
  try {
    return typeof json === 'string' && json.length <= bytes ? JSON.parse(json) : undefined
  } catch {
    return undefined
  }
}
