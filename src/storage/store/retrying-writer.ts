/** Writes that are repeated until the disk accepts them. */

import type { Change } from '../../base/core/change.ts'
import type { Clock, Timer } from '../../base/ports.ts'
import type { Store } from '../types.ts'
import { isRetryableWrite, WRITE_RETRY_MS } from '../write-retry.ts'

/**
 * For changes that are already in effect in memory and cannot be taken back, such as a key in use. Only the latest
 * change of each key is repeated, so all writes of those keys must go through this writer.
 */
export class RetryingWriter {
  readonly #store: () => Store
  readonly #clock: Clock
  /** By key. */
  readonly #unsaved = new Map<string, Change>()
  #timer: Timer | undefined
  #stopped = false

  constructor(store: () => Store, clock: Clock) {
    this.#store = store
    this.#clock = clock
  }

  /** Settles with the first attempt. After `ERR_STORAGE` the changes are retried in the background. */
  async write(changes: readonly Change[]): Promise<void> {
    if (changes.length === 0) return
    for (const change of changes) this.#unsaved.set(change.key, change)
    try {
      await this.#store().write(changes)
    } catch (error) {
      if (isRetryableWrite(error) && !this.#stopped) this.#timer ??= this.#clock.after(WRITE_RETRY_MS, this.#retry)
      throw error
    }
    for (const change of changes) if (this.#unsaved.get(change.key) === change) this.#unsaved.delete(change.key)
  }

  /** Resolves once all earlier changes are on disk. Rejects with `ERR_STORAGE`. */
  flush(): Promise<void> {
    return this.write([...this.#unsaved.values()])
  }

  /** Unsaved changes get a last attempt when the store closes. */
  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
    if (this.#unsaved.size > 0) this.#store().writeLater([...this.#unsaved.values()])
  }

  readonly #retry = (): void => {
    this.#timer = undefined
    this.flush().catch(() => {})
  }
}
