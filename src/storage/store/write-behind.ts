/** Write-behind batching: tracks changed keys and writes their latest values after a delay. */

import type { Clock, Timer } from '../../base/ports.ts'

export interface WriteBehindComponents {
  readonly clock: Clock
  /** How long a change may wait to be batched, in ms. */
  readonly linger: number
  /** Delay in ms after a failed write. If undefined, the next change triggers the retry. */
  readonly retry?: number | undefined
  /** Writes the current values of these keys. */
  write(keys: readonly string[]): Promise<void>
}

/** One write is in flight at a time. */
export class WriteBehind {
  readonly #components: WriteBehindComponents
  readonly #dirty = new Set<string>()
  #timer: Timer | undefined
  #writing: Promise<void> = Promise.resolve()
  #closed = false

  constructor(components: WriteBehindComponents) {
    this.#components = components
  }

  changed(key: string): void {
    if (this.#closed) return
    this.#dirty.add(key)
    this.#after(this.#components.linger)
  }

  #after(ms: number): void {
    this.#timer ??= this.#components.clock.after(ms, () => void this.attempt())
  }

  /** Like `flush`, but a failure is retried later instead of thrown. */
  async attempt(): Promise<void> {
    const { retry } = this.#components
    try {
      await this.flush()
    } catch {
      if (!this.#closed && retry !== undefined) this.#after(retry)
    }
  }

  /** Writes all changed keys now. If the write rejects, they stay marked as changed. */
  flush(): Promise<void> {
    this.#timer?.cancel()
    this.#timer = undefined
    this.#writing = this.#writing
      .catch(() => {})
      .then(async () => {
        const keys = [...this.#dirty]
        this.#dirty.clear()
        try {
          await this.#components.write(keys)
        } catch (error) {
          for (const key of keys) this.#dirty.add(key)
          throw error
        }
      })
    return this.#writing
  }

  /** Flushes and ignores later changes. */
  close(): Promise<void> {
    this.#closed = true
    return this.flush()
  }
}
