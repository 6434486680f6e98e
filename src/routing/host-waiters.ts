import type { MeshError } from '../../protocols/errors.ts'
import { type WaitBounds, withDeadline } from '../base/deadline.ts'
import type { Clock, Timer } from '../base/ports.ts'
import { stoppedError } from '../base/stopped-error.ts'

/** A circuit breaker admits calls again without an event. */
const POLL_MS = 100
/** The limit for each key, because at-most-once messages have no other. */
const MAX_WAITERS = 16_384

interface Queue {
  readonly mustWait: () => boolean
  readonly waiters: Set<PromiseWithResolvers<void>>
}

/** Queues of calls that wait for an agent's host. The calls of one key share a condition, and resume in order. */
export class HostWaiters {
  readonly #clock: Clock
  readonly #queues = new Map<string, Queue>()
  #timer: Timer | undefined
  #stopped = false

  constructor(clock: Clock) {
    this.#clock = clock
  }

  has(key: string): boolean {
    return this.#queues.has(key)
  }

  /**
   * Resolves at the next check for which `mustWait` is false. Rejects with `absent` at the timeout or if the queue is
   * full, or with `ERR_ABORTED` or `ERR_STOPPED`.
   */
  async wait(key: string, mustWait: () => boolean, bounds: WaitBounds, absent: () => MeshError): Promise<void> {
    if (this.#stopped) throw stoppedError()
    const queue = this.#queues.get(key) ?? { mustWait, waiters: new Set() }
    if ((bounds.timeout ?? 1) <= 0 || queue.waiters.size >= MAX_WAITERS) throw absent()
    const waiter = Promise.withResolvers<void>()
    queue.waiters.add(waiter)
    this.#queues.set(key, queue)
    this.#schedule()
    try {
      await withDeadline(waiter.promise, this.#clock, bounds, absent)
    } finally {
      queue.waiters.delete(waiter)
    }
  }

  check(key: string): void {
    const queue = this.#queues.get(key)
    if (queue === undefined || (queue.waiters.size > 0 && queue.mustWait())) return
    this.#queues.delete(key)
    for (const { resolve } of queue.waiters) resolve()
  }

  checkAll(): void {
    for (const key of this.#queues.keys()) this.check(key)
  }

  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
    const error = stoppedError()
    for (const { waiters } of this.#queues.values()) for (const { reject } of waiters) reject(error)
    this.#queues.clear()
  }

  #schedule(): void {
    this.#timer ??= this.#clock.after(POLL_MS, () => {
      this.#timer = undefined
      this.checkAll()
      if (this.#queues.size > 0) this.#schedule()
    })
  }
}
