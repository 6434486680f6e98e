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
  /** Kept between reads, because a new iterator would skip all deleted entries again. It never passes the last entry. */
  #cursor = this.#waiting.entries()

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
    if (this.#waiting.size === 0) return undefined
    const [key, cell] = this.#cursor.next().value!
    this.#waiting.delete(key)
    if (this.#waiting.size === 0) this.discard()
    return this.#view(key, cell)
  }

  protected discard(): void {
    this.#waiting.clear()
    // An iterator holds the map's old tables until it advances.
    this.#cursor = this.#waiting.entries()
  }

  protected detach(): void {
    this.#left(this)
  }
}
