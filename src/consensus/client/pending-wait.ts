/** A promise with a timeout and abort signal, using a shared timer queue. */

import type { MeshError } from '../../../protocols/errors.ts'
import type { Due } from '../../base/core/collections/deadline-heap.ts'
import { aborted } from '../../base/deadline.ts'
import type { Clock } from '../../base/ports.ts'
import type { TimerQueue } from '../../base/timer-queue.ts'
import type { Wait } from './types.ts'

export interface Expiring extends Due {
  expire(): void
}

/** The request or queue that a caller waits for. */
export interface Awaited {
  /** When a transfer that it depends on last advanced, in monotonic ms. */
  readonly movedAt: number
  /** Describes that transfer in the error of a hard timeout. */
  explain?(error: MeshError): MeshError
}

export class PendingWait<T> implements Expiring {
  /** The deadline in monotonic ms. */
  at: number
  slot = -1
  settled = false
  readonly promise: Promise<T>
  /** Called when the caller gives up. */
  onDropped: ((reason: unknown) => void) | undefined
  awaited: (() => Awaited) | undefined
  /** The timeout, if it follows progress. */
  readonly #stallTimeout: number | undefined
  readonly #timerQueue: TimerQueue<Expiring>
  readonly #overdue: (() => void) | undefined
  readonly #late: () => MeshError
  readonly #signal: AbortSignal | undefined
  readonly #resolve: (value: T) => void
  readonly #reject: (error: unknown) => void

  constructor(
    timerQueue: TimerQueue<Expiring>,
    clock: Clock,
    { signal, timeout, followsProgress, overdue }: Wait,
    late: () => MeshError
  ) {
    const { promise, resolve, reject } = Promise.withResolvers<T>()
    this.promise = promise
    this.#resolve = resolve
    this.#reject = reject
    this.#timerQueue = timerQueue
    this.#late = late
    this.#overdue = overdue
    this.#stallTimeout = followsProgress ? timeout : undefined
    this.#signal = signal
    this.at = timeout === undefined ? Number.POSITIVE_INFINITY : clock.monotonic() + timeout
    if (this.at < Number.POSITIVE_INFINITY) timerQueue.add(this)
    if (signal?.aborted) this.reject(aborted(signal))
    else signal?.addEventListener('abort', this.#aborted, { once: true })
  }

  /** Settles as the promise does, unless the caller has given up. */
  follow(promise: T | Promise<T>): void {
    Promise.resolve(promise).then(
      (value) => this.resolve(value),
      (error) => this.reject(error)
    )
  }

  resolve(value: T): void {
    if (this.#settle()) this.#resolve(value)
  }

  reject(error: unknown): void {
    if (this.#settle()) this.#reject(error)
  }

  expire(): void {
    const awaited = this.awaited?.()
    if (awaited !== undefined && this.#stallTimeout !== undefined && awaited.movedAt + this.#stallTimeout > this.at) {
      this.at = awaited.movedAt + this.#stallTimeout
      this.#timerQueue.add(this)
    } else if (this.#overdue !== undefined) this.#overdue()
    else {
      const error = this.#late()
      this.#drop(this.#stallTimeout === undefined ? (awaited?.explain?.(error) ?? error) : error)
    }
  }

  readonly #aborted = (): void => {
    this.#drop(aborted(this.#signal!))
  }

  #drop(reason: MeshError): void {
    if (this.settled) return
    const { onDropped } = this
    this.reject(reason)
    onDropped?.(reason)
  }

  #settle(): boolean {
    if (this.settled) return false
    this.settled = true
    this.onDropped = this.awaited = undefined
    this.#timerQueue.remove(this)
    this.#signal?.removeEventListener('abort', this.#aborted)
    return true
  }
}
