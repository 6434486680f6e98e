import { MeshError } from '../../protocols/errors.ts'

/** Waits for a promise, but rejects with `ERR_ABORTED` when the signal aborts. The underlying work continues. */
export function abortable<T>(promise: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  if (signal === undefined) return promise
  const { promise: aborted, reject } = Promise.withResolvers<never>()
  const abort = () => reject(new MeshError('ERR_ABORTED', 'aborted by the caller', { cause: signal.reason }))
  if (signal.aborted) abort()
  else signal.addEventListener('abort', abort, { once: true })
  return Promise.race([promise, aborted]).finally(() => signal.removeEventListener('abort', abort))
}
