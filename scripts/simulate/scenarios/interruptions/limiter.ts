/** A FIFO semaphore, as in the package `p-limit`. */

export class Limiter {
  readonly #queue: (() => void)[] = []
  #permits: number

  constructor(permits: number) {
    this.#permits = permits
  }

  /** The calls of a job that has moved never settle, so `moved` also returns the permit. */
  async run<T>(work: () => Promise<T>, moved?: AbortSignal): Promise<T> {
    if (this.#permits-- <= 0) await new Promise<void>((resolve) => this.#queue.push(resolve))
    const finished = Promise.withResolvers<void>()
    const release = (): void => finished.resolve()
    if (moved?.aborted) release()
    moved?.addEventListener('abort', release)
    void finished.promise.then(() => {
      moved?.removeEventListener('abort', release)
      this.#permits++
      this.#queue.shift()?.()
    })
    return work().finally(release)
  }
}
