import type { Clock, Timer } from '../base/ports.ts'

export interface WriteBehindComponents {
  readonly clock: Clock
  /** ms that a change may wait for others. */
  readonly linger: number
  /** ms until it is tried again where it failed; undefined: with the next change. */
  readonly retry?: number | undefined
  /** Writes these keys as they are now. */
  write(keys: readonly string[]): Promise<void>
}

/** Write-behind: what changes often is written once in a while, as it is then. One write is under way at a time. */
export class WriteBehind {
  readonly #components: WriteBehindComponents
  /** Changed since they were written. */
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

  /** As `flush`, but what fails is written later. */
  async attempt(): Promise<void> {
    const { retry } = this.#components
    try {
      await this.flush()
    } catch {
      if (!this.#closed && retry !== undefined) this.#after(retry)
    }
  }

  /** Writes what has changed until now. Rejects as `write`; then it counts as changed. */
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

  /** The last write. */
  close(): Promise<void> {
    this.#closed = true
    return this.flush()
  }
}
