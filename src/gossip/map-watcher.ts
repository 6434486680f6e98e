/** The async iterator behind `watch()` on gossip maps and sets. */

import { MeshError } from '../../protocols/errors.ts'
import { MAX_KEYS } from '../../protocols/gossip/constants.ts'
import type { Cell } from '../../protocols/gossip/messages.ts'
import { QueuedIterator } from '../base/queued-iterator.ts'

/** Converts a change to its public form. `cell` is undefined for a deletion. */
export type View<T> = (key: string, cell: Cell | undefined) => T

/** Deleted keys also wait for the reader, so the size of the map does not bound the queue. */
const MAX_WAITING_KEYS = 4 * MAX_KEYS

/** Queues only the latest change of each key, so a slow reader needs at most one entry per key. */
export class MapWatcher<T> extends QueuedIterator<T> {
  readonly #view: View<T>
  readonly #left: (watch: MapWatcher<T>) => void
  readonly #waiting = new Map<string, Cell | undefined>()
  /** Kept between reads, because a new iterator would skip all deleted entries again. It never passes the last entry. */
  #cursor = this.#waiting.entries()
  #error: MeshError | undefined

  constructor(view: View<T>, left: (watch: MapWatcher<T>) => void) {
    super()
    this.#view = view
    this.#left = left
  }

  push(key: string, cell: Cell | undefined): void {
    if (this.hasReader) this.deliver(this.#view(key, cell))
    else if (this.#waiting.set(key, cell).size > MAX_WAITING_KEYS) {
      const text = `The reader of watch() is more than ${MAX_WAITING_KEYS} keys behind. Watch and read the map again.`
      this.fail(new MeshError('ERR_LIMIT', text))
    }
  }

  /** Ends the iteration with an error, because it would miss changes. */
  fail(error: MeshError): void {
    this.discard()
    // A pending read rejects when it is answered with an error.
    if (this.hasReader) this.deliver(error as T)
    else this.#error = error
    this.close()
  }

  override next(): Promise<IteratorResult<T>> {
    const error = this.#error
    this.#error = undefined
    return error === undefined ? super.next() : Promise.reject(error)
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
