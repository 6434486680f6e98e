import { MeshError } from '../../../protocols/errors.ts'

/**
 * Flow control for at-most-once messages between local agents. It counts messages that are neither handled nor in a
 * mailbox. Senders that await are slowed from a quarter of the limit, and others get an error at the limit.
 */
export class LocalWindow {
  readonly #limit: number
  readonly #highWater: number
  #size = 0
  #drained: PromiseWithResolvers<void> | undefined

  constructor(limit: number) {
    this.#limit = limit
    this.#highWater = Math.max(1, limit >> 2)
  }

  get size(): number {
    return this.#size
  }

  /** Counts a message, and returns false if its sender should wait. Throws `ERR_QUEUE_FULL`. */
  enter(): boolean {
    if (this.#size >= this.#limit) {
      throw new MeshError(
        'ERR_QUEUE_FULL',
        `${this.#size} messages between local agents are already queued. Await send() to apply backpressure.`
      )
    }
    return ++this.#size < this.#highWater
  }

  leave(): void {
    if (--this.#size >= this.#highWater || this.#drained === undefined) return
    this.#drained.resolve()
    this.#drained = undefined
  }

  /** Resolves once the count is below the high watermark. */
  drained(): Promise<void> {
    if (this.#size < this.#highWater) return Promise.resolve()
    this.#drained ??= Promise.withResolvers()
    return this.#drained.promise
  }
}
