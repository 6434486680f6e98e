/** Converts between mesh errors and HTTP problem details. */

import { checkControl } from '../envelope/decoded-size/check.ts'
import {
  type ErrorCode,
  isErrorCode,
  MeshError,
  meshErrorOf,
  RemoteError,
  type RemoteErrorShape,
  toRemoteShape
} from '../errors.ts'
import { HANDLER_STATUS, STATUS } from './status.ts'

/** An HTTP error body (RFC 9457 problem details). `title` is the error's class, `detail` its message. */
export interface Problem extends Pick<RemoteErrorShape, 'code' | 'retryable' | 'thrown'> {
  status: number
  title: string
  detail: string
}

export function problemOf(error: unknown): Problem {
  const { name, code, message, retryable } = toRemoteShape(error)
  const thrown = error instanceof RemoteError && error.thrown
  const status = !thrown && isErrorCode(code) ? statusOf(code, error) : HANDLER_STATUS
  const problem = { status, title: name, detail: message, code, retryable }
  return thrown ? { ...problem, thrown } : problem
}

/** A placed agent exists even while it has no host. */
function statusOf(code: ErrorCode, error: unknown): number {
  const isPlaced = code === 'ERR_NO_RESPONDERS' && error instanceof MeshError && error.details?.['placed'] === true
  return isPlaced ? 503 : STATUS[code]
}

/**
 * Rebuilds the error in a response. A body without problem details comes from an intermediary and yields `ERR_HTTP`
 * with `details.status`.
 */
export function errorOf(status: number, body: Uint8Array): MeshError {
  const problem = problemIn(body)
  if (problem === undefined) {
    return new MeshError('ERR_HTTP', `the peer answered with status ${status}`, { details: { status } })
  }
  const { code, detail, title, retryable, thrown } = problem
  if (thrown || !isErrorCode(code)) return new RemoteError({ name: title, code, message: detail, retryable, thrown })
  if (code === 'ERR_NO_RESPONDERS' && status === 503) return new MeshError(code, detail, { details: { placed: true } })
  return meshErrorOf(code, detail)
}

function problemIn(body: Uint8Array): Problem | undefined {
  try {
    checkControl(body, 'json')
    const value = JSON.parse(Buffer.from(body).toString('utf8'))
    const { code, detail, title, retryable, thrown } = value
    if (typeof code !== 'string' || typeof detail !== 'string') return undefined
    return { ...value, code, detail, title: String(title), retryable: retryable === true, thrown: thrown === true }
  } catch {
    return undefined
  }
}
