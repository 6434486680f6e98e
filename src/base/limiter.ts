import { RemovableQueue } from './core/collections/removable-queue.ts'

/** A semaphore. Tasks start in the order in which they were given. */
export class Limiter {
  readonly #waiting = new RemovableQueue<{ readonly gone: false; start(): void }>()
  #free: number

  constructor(concurrency: number) {
    this.#free = concurrency
  }

  async run<T>(task: () => Promise<T>): Promise<T> {
    if (this.#free > 0) this.#free--
    else await new Promise<void>((start) => this.#waiting.push({ gone: false, start }))
    try {
      return await task()
    } finally {
      const next = this.#waiting.shift()
      if (next === undefined) this.#free++
      else next.start()
    }
  }
}
