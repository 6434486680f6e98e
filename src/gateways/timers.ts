/** Timers that the gateways share. */

import { abortable } from '../base/deadline.ts'
import type { Clock, Timer } from '../base/ports.ts'

/** Calls `tick` every `ms` until the timer is cancelled. */
export function every(clock: Pick<Clock, 'after'>, ms: number, tick: () => void): Timer {
  const run = (): void => {
    timer = clock.after(ms, run)
    tick()
  }
  let timer = clock.after(ms, run)
  return { cancel: () => timer.cancel() }
}

/** Waits for `ms`. Rejects with `ERR_ABORTED` as soon as `signal` aborts. */
export function pause(clock: Pick<Clock, 'after'>, ms: number, signal: AbortSignal): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>()
  const timer = clock.after(ms, resolve)
  return abortable(promise, signal).finally(() => timer.cancel())
}
