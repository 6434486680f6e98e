/** Classifies send errors, and builds the errors of failed sends. */

import type { ErrorCode } from '../../protocols/errors.ts'
import { describeThrown, MeshError, RemoteError, wasThrown } from '../../protocols/errors.ts'

/** Errors that a retry cannot fix. If a handler threw one, it concerns the handler's own calls and is retried. */
const FINAL = new Set([
  'ERR_TERMINATED',
  'ERR_POISON',
  'ERR_NO_HANDLER',
  'ERR_VALIDATION',
  'ERR_MESSAGE_TOO_LARGE',
  'ERR_UNREPRESENTABLE',
  'ERR_INVALID_MESSAGE',
  'ERR_UNSUPPORTED',
  'ERR_FENCED',
  'ERR_STOPPED',
  'ERR_FORBIDDEN',
  'ERR_UNTRUSTED'
])

/** The receiver is unreachable or at capacity. No handler has failed. */
const AWAY = new Set([
  ...['ERR_NO_RESPONDERS', 'ERR_CIRCUIT_OPEN', 'ERR_PEER_UNREACHABLE', 'ERR_LINK_CLOSED', 'ERR_BACKPRESSURE'],
  ...[
    'ERR_QUEUE_FULL',
    'ERR_OVERLOADED',
    'ERR_LIMIT',
    'ERR_STORAGE',
    'ERR_STOPPED',
    'ERR_NO_QUORUM',
    'ERR_NO_CONSENSUS'
  ]
])

/**
 * These reject a non-durable send without a dead letter: the call was invalid, came too late or named an unknown agent.
 * An agent that leaves later exhausts the retries instead.
 */
const UNACCEPTED = new Set([
  ...['ERR_MESSAGE_TOO_LARGE', 'ERR_UNREPRESENTABLE', 'ERR_INVALID_MESSAGE', 'ERR_STOPPED', 'ERR_NO_RESPONDERS'],
  ...['ERR_NO_QUORUM', 'ERR_NO_CONSENSUS', 'ERR_UNSUPPORTED', 'ERR_FORBIDDEN', 'ERR_UNTRUSTED']
])

export function codeOf(error: unknown): string {
  return (error as MeshError).code ?? 'ERR_HANDLER'
}

export function isFinal(error: unknown): boolean {
  return FINAL.has(codeOf(error)) && !wasThrown(error)
}

/** Includes local timeouts. A slow handler's timeout comes from its node as a `RemoteError`. */
export function isUnavailable(error: unknown): boolean {
  if (wasThrown(error)) return false
  const code = codeOf(error)
  return AWAY.has(code) || (code === 'ERR_TIMEOUT' && !(error instanceof RemoteError))
}

/** The receiver had already skipped the message's total-order number. */
export function isVoided(error: unknown): boolean {
  return codeOf(error) === 'ERR_VOIDED' && !wasThrown(error)
}

/** The receiver's consensus group had no quorum. Callers get this code instead of `ERR_MAX_RETRIES`. */
function isUncoordinated(error: unknown): boolean {
  return codeOf(error) === 'ERR_COORDINATION_TIMEOUT'
}

/** `code` is the final error code, not that of its cause. */
export function wasUnaccepted(code: string): boolean {
  return UNACCEPTED.has(code)
}

/** Whether contact with the receiver was lost, as opposed to an answer from it. */
export function isSilence(error: unknown): boolean {
  const code = codeOf(error)
  return (code === 'ERR_LINK_CLOSED' || code === 'ERR_TIMEOUT') && !(error instanceof RemoteError)
}

export function cancelled(id: string): MeshError {
  return new MeshError('ERR_ABORTED', `Message "${id}" was cancelled.`, { details: { id } })
}

export function poisoned({ crashes, template }: { crashes: number; template: { name: string } }): MeshError {
  const summary = `${crashes} processes died while agent "${template.name}" handled this message (limits.maxCrashes).`
  return new MeshError('ERR_POISON', `${summary} Fix the handler, then replay the dead letter.`, {
    details: { crashes }
  })
}

export function stoppedError(): MeshError {
  return new MeshError('ERR_STOPPED', 'The node is stopped.')
}

/** The error for the caller. `code` is undefined if an attempt failed with a final error. */
export function deadLetterReason(
  { attempts, template }: { attempts: number; template: { name: string } },
  code: ErrorCode | undefined,
  cause: unknown
): unknown {
  if (code === undefined) return cause
  const text = code === 'ERR_TTL' ? 'its ttl expired' : `${attempts} attempts failed`
  const reported = code === 'ERR_MAX_RETRIES' && isUncoordinated(cause) ? 'ERR_COORDINATION_TIMEOUT' : code
  // The message repeats the cause, because dead letters, HTTP and the CLI carry only a code and a message.
  const last = cause === undefined ? '' : `. Last error: ${describeThrown(cause)}`
  return new MeshError(reported, `Agent "${template.name}" did not acknowledge the message: ${text}${last}`, {
    cause,
    details: { attempts }
  })
}
