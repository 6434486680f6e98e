/** Applies a caller's signal and timeout to a pipeline operation. */

import { MeshError } from '../../protocols/errors.ts'
import type { Clock } from '../base/ports.ts'
import { checkWait } from '../messaging/options.ts'

/** Bounds the caller's wait. */
export interface WaitOptions {
  signal?: AbortSignal | undefined
  /** In ms. */
  timeout?: number | undefined
}

/**
 * Runs `wait` with a derived signal. Aborts it and rejects immediately with `ERR_ABORTED` if the caller aborts, or with
 * `ERR_TIMEOUT` after `timeout` ms.
 */
export async function withBoundedSignal<T>(
  clock: Clock,
  what: string,
  { signal, timeout }: WaitOptions,
  wait: (signal: AbortSignal) => Promise<T>
): Promise<T> {
  checkWait({ signal, timeout })
  const controller = new AbortController()
  const given = Promise.withResolvers<never>()
  given.promise.catch(() => {})
  const giveUp = (error: MeshError) => {
    controller.abort(error)
    given.reject(error)
  }
  const aborted = () => new MeshError('ERR_ABORTED', `${what} was aborted`, { cause: signal?.reason })
  const abort = () => giveUp(aborted())
  const expire = () =>
    giveUp(new MeshError('ERR_TIMEOUT', `${what} took longer than ${timeout} ms`, { details: { timeout } }))
  if (signal?.aborted === true) throw aborted()
  signal?.addEventListener('abort', abort, { once: true })
  const timer = timeout === undefined ? undefined : clock.after(timeout, expire)
  try {
    return await Promise.race([wait(controller.signal), given.promise])
  } finally {
    timer?.cancel()
    signal?.removeEventListener('abort', abort)
  }
}
