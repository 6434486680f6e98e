/** Promises that wait for a log index to be applied. */

import { MeshError } from '../../../../protocols/errors.ts'
import { type WaitBounds, withDeadline } from '../../../base/deadline.ts'
import type { Clock } from '../../../base/ports.ts'

interface Waiter extends PromiseWithResolvers<void> {
  readonly index: number
}

/** Waiters are sorted by index. */
export class AppliedWaiters {
  readonly #clock: Clock
  #waiting: Waiter[] = []

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Rejects with `ERR_TIMEOUT` or `ERR_ABORTED`. */
  wait(index: number, { signal, timeout }: WaitBounds): Promise<void> {
    const waiter = { ...Promise.withResolvers<void>(), index }
    this.#insert(waiter)
    const late = (): MeshError =>
      new MeshError('ERR_TIMEOUT', `Log entry ${index} was not applied within ${timeout} ms.`)
    const bounds = { signal, timeout: Number.isFinite(timeout) ? timeout : undefined }
    const reached = withDeadline(waiter.promise, this.#clock, bounds, late)
    reached.catch(() => {
      const at = this.#waiting.indexOf(waiter)
      if (at >= 0) this.#waiting.splice(at, 1)
    })
    return reached
  }

  reached(index: number): void {
    let count = 0
    while (count < this.#waiting.length && this.#waiting[count]!.index <= index) count++
    if (count === 0) return
    for (const waiter of this.#waiting.splice(0, count)) waiter.resolve()
  }

  stop(error: Error): void {
    for (const waiter of this.#waiting.splice(0)) waiter.reject(error)
  }

  /** Searches from the end, since indexes mostly arrive in order. */
  #insert(waiter: Waiter): void {
    let at = this.#waiting.length
    while (at > 0 && this.#waiting[at - 1]!.index > waiter.index) at--
    this.#waiting.splice(at, 0, waiter)
  }
}
