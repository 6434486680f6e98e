import { MeshError } from '../../protocols/errors.ts'
import type { Cancellable } from './cancellation.ts'
import type { Clock } from './ports.ts'

export interface WaitBounds {
  timeout?: number | undefined
  signal?: Cancellable | undefined
}

/**
 * Waits for a promise, but rejects with `ERR_TIMEOUT` after `timeout` ms or with `ERR_ABORTED` when `signal` aborts.
 * The underlying work is not cancelled.
 */
export function bounded<T>(
  promise: Promise<T>,
  clock: Clock,
  bounds: WaitBounds | undefined,
  late?: () => MeshError | undefined
): Promise<T> {
  const timeout = bounds?.timeout
  const signal = bounds?.signal
  if (timeout === undefined && signal === undefined) return promise
  const { promise: result, resolve, reject } = Promise.withResolvers<T>()
  const timer =
    timeout === undefined
      ? undefined
      : clock.after(timeout, () =>
          reject(late?.() ?? new MeshError('ERR_TIMEOUT', `The operation timed out after ${timeout} ms.`))
        )
  const abort = (): void => reject(aborted(signal!))
  if (signal?.aborted) abort()
  else signal?.addEventListener('abort', abort, { once: true })
  promise.then(resolve, reject)
  const done = (): void => {
    timer?.cancel()
    signal?.removeEventListener('abort', abort)
  }
  result.then(done, done)
  return result
}

export function aborted(signal: Cancellable): MeshError {
  return new MeshError('ERR_ABORTED', 'the caller aborted', { cause: signal.reason })
}
