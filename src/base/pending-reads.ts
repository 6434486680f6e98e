import type { MeshError } from '../../protocols/errors.ts'

interface Waiting<T, Loop> {
  readonly loop: Loop
  readonly resolve: (result: IteratorResult<T>) => void
  readonly reject: (error: MeshError) => void
}

/** FIFO queue of unresolved `next()` calls of async iterators. A loop (one iterator) may have several. */
export class PendingReads<T, Loop extends object> {
  #waiting: Waiting<T, Loop>[] = []

  /** The loop that has waited longest. */
  get first(): Loop | undefined {
    return this.#waiting[0]?.loop
  }

  get length(): number {
    return this.#waiting.length
  }

  wait(loop: Loop): Promise<IteratorResult<T>> {
    return new Promise((resolve, reject) => this.#waiting.push({ loop, resolve, reject }))
  }

  /** Settles the oldest call with a value or an error. */
  answer(next: T | MeshError): void {
    const { resolve, reject } = this.#waiting.shift()!
    if (next instanceof Error) reject(next)
    else resolve({ done: false, value: next })
  }

  /** Ends the pending calls of one loop. */
  leave(loop: Loop): void {
    const left = this.#waiting.filter((one) => one.loop === loop)
    if (left.length === 0) return
    this.#waiting = this.#waiting.filter((one) => one.loop !== loop)
    for (const { resolve } of left) resolve({ done: true, value: undefined })
  }

  /** Ends all pending calls. */
  end(): void {
    for (const { resolve } of this.#waiting.splice(0)) resolve({ done: true, value: undefined })
  }

  fail(error: MeshError): void {
    for (const { reject } of this.#waiting.splice(0)) reject(error)
  }
}
