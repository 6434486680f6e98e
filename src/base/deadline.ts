/** Ends the wait for a promise at a timeout or an abort signal. */

import { MeshError } from '../../protocols/errors.ts'
import type { Cancellable } from './cancellation.ts'
import type { Clock, Timer } from './ports.ts'

export interface WaitBounds {
  timeout?: number | undefined
  signal?: Cancellable | undefined
}

export interface ProgressBounds extends WaitBounds {
  /** The monotonic time of the last progress, from which the timeout starts again. */
  movedAt?: (() => number) | undefined
}

type DeadlineClock = Pick<Clock, 'after' | 'monotonic'>

/** Calls `fn` after `timeout` ms, or later for as long as `timeLeft` returns at least 1 ms more. */
export function afterTimeLeft(
  clock: Pick<Clock, 'after'>,
  timeout: number,
  timeLeft: () => number,
  fn: () => void
): Timer {
  const check = (): void => {
    const left = timeLeft()
    if (left >= 1) timer = clock.after(Math.ceil(left), check)
    else fn()
  }
  let timer = clock.after(timeout, check)
  return { cancel: () => timer.cancel() }
}

/** Calls `fn` once `timeout` ms have passed since both this call and `movedAt()`, which is in monotonic ms. */
export function afterStall(clock: DeadlineClock, timeout: number, movedAt: () => number, fn: () => void): Timer {
  return afterTimeLeft(clock, timeout, () => movedAt() + timeout - clock.monotonic(), fn)
}

/**
 * Waits for a promise, but rejects with `ERR_TIMEOUT` after `timeout` ms or with `ERR_ABORTED` when `signal` aborts.
 * The underlying work is not cancelled.
 */
export function withDeadline<T>(
  promise: Promise<T>,
  clock: DeadlineClock,
  bounds: ProgressBounds | undefined,
  late?: () => MeshError | undefined
): Promise<T> {
  const timeout = bounds?.timeout
  const signal = bounds?.signal
  if (timeout === undefined && signal === undefined) return promise
  const outcome = Promise.withResolvers<T>()
  if (timeout === undefined) return race(promise, outcome, signal, aborted, undefined)
  const expire = (): void =>
    outcome.reject(late?.() ?? new MeshError('ERR_TIMEOUT', `The operation timed out after ${timeout} ms.`))
  const movedAt = bounds?.movedAt
  const timer = movedAt === undefined ? clock.after(timeout, expire) : afterStall(clock, timeout, movedAt, expire)
  return race(promise, outcome, signal, aborted, timer)
}

/** Like `withDeadline`, for a wait that has only a signal. */
export function abortable<T>(promise: Promise<T>, signal: Cancellable | undefined, error = aborted): Promise<T> {
  return signal === undefined ? promise : race(promise, Promise.withResolvers<T>(), signal, error, undefined)
}

/** Settles the outcome from `promise` or `signal`, then removes the listener and the timer. */
function race<T>(
  promise: Promise<T>,
  { promise: result, resolve, reject }: PromiseWithResolvers<T>,
  signal: Cancellable | undefined,
  error: typeof aborted,
  timer: Timer | undefined
): Promise<T> {
  const abort = (): void => reject(error(signal!))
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

export function sleep(clock: Pick<Clock, 'after'>, ms: number): Promise<void> {
  return new Promise((resolve) => void clock.after(ms, resolve))
}

/** Settles like the promise, or resolves with undefined after `ms`. */
export function atMost<T>(promise: Promise<T>, clock: Pick<Clock, 'after'>, ms: number): Promise<T | undefined> {
  const outcome = Promise.withResolvers<T | undefined>()
  return race(
    promise,
    outcome,
    undefined,
    aborted,
    clock.after(ms, () => outcome.resolve(undefined))
  )
}

export function aborted(signal: Cancellable): MeshError {
  return new MeshError('ERR_ABORTED', 'The operation was aborted by its signal.', { cause: signal.reason })
}

/** Returns the promise. If it rejects while nothing awaits it, that does not end the process. */
export function handled<T>(promise: Promise<T>): Promise<T> {
  promise.catch(() => {})
  return promise
}
