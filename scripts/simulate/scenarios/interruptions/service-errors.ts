/** The errors of the paid service. A handler lists `ListedError` in its option `errors`, and omits `UnlistedError`. */

import { BUSY, type PaidStep, retryAfterOf } from './program.ts'

export class ListedError extends Error {}
class UnlistedError extends Error {}

export function errorOf(step: PaidStep, path: string): Error {
  const { status, isUnlisted } = step
  const BusyError = isUnlisted ? UnlistedError : ListedError
  const error = status === BUSY ? new BusyError(path) : new Error(path)
  return Object.assign(error, { name: 'ServiceError', code: `E${status}`, status, retryAfter: retryAfterOf(step) })
}

export function hasBusyClass(error: unknown): boolean {
  return error instanceof ListedError || error instanceof UnlistedError
}
