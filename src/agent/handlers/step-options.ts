/** The options of `ctx.step()`. */

import { MeshError } from '../../../protocols/errors.ts'
import type { Random } from '../../base/core/machine.ts'
import { invalidOption, unknownOption } from '../../base/core/option-errors.ts'
import { MAX_RETRY_AFTER, transientDelay } from '../../base/core/retry.ts'
import { withDeadline } from '../../base/deadline.ts'
import type { Clock } from '../../base/ports.ts'
import { transientOf } from '../../delivery/transient-error.ts'
import { isCount, isDuration } from '../../messaging/options/options.ts'
import type { Step, StepContext, StepOptions } from '../../messaging/step.ts'

/** Throws `ERR_CONFIG`. */
export function checkStepOptions(options: StepOptions): void {
  if (typeof options !== 'object' || options === null)
    throw invalidOption('options', 'an object, such as { retries: 2 }')
  const { timeout, retries, undo, uses: _, ...unknown } = options
  const [key] = Object.keys(unknown)
  if (key !== undefined) throw unknownOption('ctx.step()', key)
  if (undo !== undefined && typeof undo !== 'function')
    throw invalidOption('undo', 'a function, such as (seat) => release(seat)')
  if (retries !== undefined && !isCount(retries)) throw invalidOption('retries', 'a non-negative integer')
  if (timeout !== undefined && !(isDuration(timeout) && timeout > 0 && timeout <= MAX_RETRY_AFTER))
    throw invalidOption('timeout', `a number of ms above 0 and at most ${MAX_RETRY_AFTER} (one day)`)
}

/** Calls the step's function once. After `ms` it aborts the call and rejects, even if the function ignores its signal. */
export function callWithin(
  step: Step,
  work: (context: StepContext) => unknown,
  { signal, ...rest }: StepContext,
  ms: number,
  clock: Pick<Clock, 'after'>
): Promise<unknown> {
  const expiry = new AbortController()
  const { promise, resolve, reject } = Promise.withResolvers<unknown>()
  const timer = clock.after(ms, () => {
    const error = new MeshError('ERR_TIMEOUT', `Step "${step.name}" took longer than its timeout of ${ms} ms.`)
    reject(error)
    expiry.abort(error)
    step.onTimeout?.(result)
  })
  const cancel = (): void => {
    timer.cancel()
    signal.removeEventListener('abort', cancel)
  }
  signal.addEventListener('abort', cancel)
  promise.then(cancel, cancel)
  const context = { signal: AbortSignal.any([signal, expiry.signal]), ...rest }
  let result: Promise<unknown> = promise
  try {
    result = Promise.resolve(step.run(() => work(context), expiry.signal))
    // With `resolve` itself, a call that the function returns would take this for a race of the handler.
    result.then((value) => resolve(value), reject)
  } catch (error) {
    reject(error)
  }
  return promise
}

/** The ms until the step's function is called again, after it has thrown `failures` times. Undefined if it is not. */
export function stepDelay(
  step: Pick<Step, 'retries'>,
  failures: number,
  error: unknown,
  now: number,
  random: Random
): number | undefined {
  if (failures > step.retries) return undefined
  const least = transientOf(error, now)?.retryAfter ?? 0
  return Math.ceil(Math.max(least, transientDelay({ strategy: 'exponential' }, failures, random)))
}

/** Waits for `timeout` ms. Rejects with the reason of `signal`, and then leaves no timer behind. */
export function pause(clock: Clock, timeout: number, signal: AbortSignal): Promise<void> {
  return withDeadline(new Promise<void>(() => {}), clock, { timeout, signal }).catch(() => signal.throwIfAborted())
}
