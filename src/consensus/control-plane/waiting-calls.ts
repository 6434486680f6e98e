/** Holds calls until a condition of the control plane is met. */

import type { MeshError } from '../../../protocols/errors.ts'
import { withDeadline } from '../../base/deadline.ts'
import type { Clock } from '../../base/ports.ts'
import type { Wait } from '../client/types.ts'

interface WaitingCall {
  resume(): void
  reject(error: unknown): void
}

/** A FIFO queue. Calls resume synchronously, so no later call can overtake them. */
export class WaitingCalls {
  readonly #clock: Clock
  readonly #late: () => MeshError
  readonly #calls = new Set<WaitingCall>()

  /** `late` creates the error for a call that times out in the queue. */
  constructor(clock: Clock, late: () => MeshError) {
    this.#clock = clock
    this.#late = late
  }

  get size(): number {
    return this.#calls.size
  }

  /** Runs `call` at the next `resume`, with the rest of its timeout. One that follows progress starts again. */
  async add<T>({ signal, timeout, followsProgress }: Wait, call: (rest: Wait) => Promise<T>): Promise<T> {
    const end = timeout === undefined ? undefined : this.#clock.monotonic() + timeout
    const { promise, resolve, reject } = Promise.withResolvers<{ result: Promise<T> }>()
    const resume = (): void => {
      const result = call({
        signal,
        followsProgress,
        timeout: followsProgress ? timeout : end && Math.max(1, Math.ceil(end - this.#clock.monotonic()))
      })
      // The caller may have given up in this event loop iteration.
      result.catch(() => {})
      resolve({ result })
    }
    const waiting = { resume, reject }
    this.#calls.add(waiting)
    const bounds = { signal, timeout: Number.isFinite(timeout) ? timeout : undefined }
    try {
      return (await withDeadline(promise, this.#clock, bounds, this.#late)).result
    } finally {
      this.#calls.delete(waiting)
    }
  }

  resume(): void {
    for (const call of this.#take()) call.resume()
  }

  reject(error: unknown): void {
    for (const call of this.#take()) call.reject(error)
  }

  #take(): WaitingCall[] {
    const calls = [...this.#calls]
    this.#calls.clear()
    return calls
  }
}
