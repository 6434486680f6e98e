/** The async iterator behind `watch()` on gossip maps and sets. */

import type { Cell } from '../../protocols/gossip/messages.ts'
import { QueuedIterator } from '../base/queued-iterator.ts'

/** Converts a change to its public form. `cell` is undefined for a deletion. */
export type View<T> = (key: string, cell: Cell | undefined) => T

/** Queues only the latest change of each key, so a slow reader needs at most one entry per key. */
export class MapWatcher<T> extends QueuedIterator<T> {
  readonly #view: View<T>
  readonly #left: (watch: MapWatcher<T>) => void
  readonly #waiting = new Map<string, Cell | undefined>()

  constructor(view: View<T>, left: (watch: MapWatcher<T>) => void) {
    super()
    this.#view = view
    this.#left = left
  }

  push(key: string, cell: Cell | undefined): void {
    if (this.hasReader) this.deliver(this.#view(key, cell))
    else this.#waiting.set(key, cell)
  }

  protected take(): T | undefined {
    const [change] = this.#waiting
    if (change === undefined) return undefined
    this.#waiting.delete(change[0])
    return this.#view(...change)
  }

  protected discard(): void {
    this.#waiting.clear()
  }

  protected detach(): void {
    this.#left(this)
  }
}
