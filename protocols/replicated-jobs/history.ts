/** The history of a job's attempts, and the errors in it. Both travel and are stored as JSON text. */

import * as f from '../envelope/control/fields.ts'
import { requestIdOf, statusOf } from '../error-fields.ts'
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
  /**
   * When the attempt started, or last resumed after a wait. Missing if the job succeeded at its first attempt, or if the
   * attempt started during a change of leader.
   */
  readonly startedAt?: number | undefined
  readonly endedAt: number
  /**
   * `'crashed'` means that the worker died or that contact with it was lost, and `'blocked'` that the cause was a
   * blocked event loop. `'interrupted'` is a graceful stop. `'unfinished'` means that an exactly-once job has
   * committed, but its handler did not return. `'undone'` is the attempt that has completed the job's undo.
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
    | 'undone'
  readonly error?: AttemptError | undefined
  /** Set if the attempt has failed with a transient error. */
  readonly transient?: true | undefined
  /** The step or child whose error the handler threw or wrapped, or else a step that was running when it failed. */
  readonly step?: string | undefined
}

/** The error of an attempt as its worker reports it. */
export type Trace = AttemptError & Pick<JobAttempt, 'step'>

const MAX_HISTORY_ATTEMPTS = 10
const MAX_HISTORY_BYTES = 20_480
const MAX_TRACE_BYTES = 4_096
const MAX_CAUSES = 4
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

/** `source` has the status and the request id. */
function traceOf(error: unknown, chars: number, causes: number, source: unknown = error): AttemptError {
  const cut = (text: string, length = chars >> 2): string => text.slice(0, length).toWellFormed()
  const { name, code, message } = toRemoteShape(error)
  const stack = propertyOf(error, 'stack')
  // A failed connection is an `AggregateError` with an empty message.
  const cause = propertyOf(error, 'cause') ?? propertyOf(propertyOf(error, 'errors'), '0') ?? undefined
  const requestId = requestIdOf(source)
  return {
    name: cut(name),
    code: cut(code),
    message: cut(message),
    status: statusOf(source),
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

/**
 * Drops attempts until the rest fits the limits. Repeated waits go first, so that an outage or a handler that polls does
 * not push out other errors: those between the first and the latest wait, then the first, and then the oldest attempts.
 */
export function encodeHistory(attempts: readonly JobAttempt[]): string {
  for (let kept = attempts; ; ) {
    const json = kept.length <= MAX_HISTORY_ATTEMPTS ? JSON.stringify(kept) : undefined
    if (json !== undefined && Buffer.byteLength(json) <= MAX_HISTORY_BYTES) return json
    const waits = kept.filter(({ transient, outcome }) => transient || outcome === 'postponed').slice(0, -1)
    kept = kept.toSpliced(kept.indexOf(waits[1] ?? waits[0] ?? kept[0]!), 1)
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
