/** The async iterator behind `watch()` on gossip maps and sets. */

import type { Cell } from '../../protocols/gossip/messages.ts'

/** Converts a change to its public form. `cell` is undefined for a deletion. */
export type View<T> = (key: string, cell: Cell | undefined) => T

/** Queues only the latest change of each key, so a slow reader needs at most one entry per key. */
export class MapWatcher<T> implements AsyncIterableIterator<T> {
  readonly #view: View<T>
  readonly #left: (watch: MapWatcher<T>) => void
  readonly #waiting = new Map<string, Cell | undefined>()
  readonly #readers: ((result: IteratorResult<T>) => void)[] = []
  #closed = false

  constructor(view: View<T>, left: (watch: MapWatcher<T>) => void) {
    this.#view = view
    this.#left = left
  }

  push(key: string, cell: Cell | undefined): void {
    const take = this.#readers.shift()
    if (take === undefined) this.#waiting.set(key, cell)
    else take({ done: false, value: this.#view(key, cell) })
  }

  next(): Promise<IteratorResult<T>> {
    const [change] = this.#waiting
    if (change !== undefined) {
      this.#waiting.delete(change[0])
      return Promise.resolve({ done: false, value: this.#view(...change) })
    }
    if (this.#closed) return Promise.resolve({ done: true, value: undefined })
    return new Promise((take) => this.#readers.push(take))
  }

  return(): Promise<IteratorResult<T>> {
    this.#waiting.clear()
    this.close()
    return Promise.resolve({ done: true, value: undefined })
  }

  [Symbol.asyncIterator](): this {
    return this
  }

  /** Queued changes remain readable. */
  close(): void {
    this.#closed = true
    this.#left(this)
    for (const take of this.#readers.splice(0)) take({ done: true, value: undefined })
  }
}
