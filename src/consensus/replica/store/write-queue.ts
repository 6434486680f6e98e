/** Repeats a replica's failed writes in their original order. */

import type { MeshError } from '../../../../protocols/errors.ts'
import type { Clock, Timer } from '../../../base/ports.ts'
import { isRetryableWrite, WRITE_RETRY_MS } from '../../../storage/write-retry.ts'

export interface WriteRetries {
  readonly clock: Clock
  /** A write has failed twice in a row. The queue keeps trying. */
  stalled(error: MeshError): void
  /** All writes of a stalled queue are on disk. */
  resumed(): void
}

interface Task extends PromiseWithResolvers<void> {
  readonly write: () => Promise<void>
  inFlight: boolean
}

/**
 * When a write fails, the store discards it together with all later ones. Repeating them in order therefore gives the
 * same log as a slow disk would. New writes wait behind the failed ones, so the log never has a gap.
 */
export class WriteQueue {
  /** The writes that are not on disk yet, oldest first. */
  readonly #tasks = new Set<Task>()
  #retries: WriteRetries | undefined
  #timer: Timer | undefined
  /** Set if the queue was stopped with writes left to retry. A later write would leave a gap. */
  #abandoned: MeshError | undefined
  #state: 'healthy' | 'retrying' | 'stalled' = 'healthy'

  /** Until this is called, a failed write rejects. */
  enableRetries(retries: WriteRetries): void {
    this.#retries = retries
  }

  /** Resolves once `write` has succeeded. It may be called several times. */
  add(write: () => Promise<void>): Promise<void> {
    if (this.#abandoned !== undefined) return Promise.reject(this.#abandoned)
    const { promise, resolve, reject } = Promise.withResolvers<void>()
    const task = { promise, resolve, reject, write, inFlight: false }
    this.#tasks.add(task)
    if (this.#timer === undefined) this.#start(task)
    return task.promise
  }

  /** Rejects the writes that wait for a retry. */
  stop(error: MeshError): void {
    this.#retries = undefined
    if (this.#timer === undefined) return
    this.#timer.cancel()
    this.#abandoned = error
    for (const task of this.#tasks) if (!task.inFlight) task.reject(error)
  }

  #start(task: Task): void {
    task.inFlight = true
    task.write().then(
      () => this.#succeeded(task),
      (error: MeshError) => this.#failed(task, error)
    )
  }

  #succeeded(task: Task): void {
    this.#tasks.delete(task)
    task.resolve()
    const wasStalled = this.#state === 'stalled'
    if (this.#timer !== undefined || (wasStalled && this.#tasks.size > 0)) return
    this.#state = 'healthy'
    if (wasStalled) this.#retries?.resumed()
  }

  /** The first retry is immediate, because another write in the same group commit may have caused the failure. */
  #failed(task: Task, error: MeshError): void {
    const retries = this.#retries
    task.inFlight = false
    if (retries === undefined || !isRetryableWrite(error)) {
      this.#tasks.delete(task)
      task.reject(error)
      return
    }
    if (this.#timer !== undefined) return
    const before = this.#state
    this.#state = before === 'healthy' ? 'retrying' : 'stalled'
    this.#timer = retries.clock.after(before === 'healthy' ? 0 : WRITE_RETRY_MS, () => {
      this.#timer = undefined
      for (const waiting of this.#tasks) if (!waiting.inFlight) this.#start(waiting)
    })
    if (before === 'retrying') retries.stalled(error)
  }
}
