/** A spill queue that also drains the queues left by earlier owners of the same name. */

import { isRetryableWrite } from '../write-retry.ts'
import type { Spilled, SpillHost, SpillQueue } from './spill-queue.ts'

/** The queue operations that mailboxes and subscriptions use. */
export type Spill<T> = Pick<SpillQueue<T>, 'length' | 'active' | 'push' | 'take' | 'abandon' | 'discard' | 'close'>

/** Opens an abandoned queue. */
type Open = <T>(host: SpillHost<T>) => SpillQueue<T>

/** Inherited items are older, so they are delivered first. */
export class ChainedSpillQueue<T> implements Spill<T> {
  readonly #own: SpillQueue<T>
  readonly #host: SpillHost<T>
  readonly #left = new Map<SpillQueue<T>, () => void>()

  constructor(own: SpillQueue<T>, host: SpillHost<T>) {
    this.#own = own
    this.#host = host
  }

  /** Adopts an abandoned queue. Calls `drained` once it is empty. */
  inherit(open: Open, drained: (queue: Pick<SpillQueue<T>, 'close'>) => void): void {
    const end = (): void => {
      if (this.#left.delete(queue)) drained(queue)
    }
    const queue = open<T>({
      stored: () => {},
      failed: () => {},
      lost: (records, error) => this.#host.lost(records, error),
      opened: (left) => {
        if (left === 0) end()
        else this.#host.opened(left)
      },
      broken: (error) => {
        if (!isRetryableWrite(error)) end()
        this.#host.broken(error)
      }
    })
    this.#left.set(queue, end)
  }

  get length(): number {
    let { length } = this.#own
    for (const queue of this.#left.keys()) length += queue.length
    return length
  }

  get active(): boolean {
    return this.#own.active || this.length > 0
  }

  push(bytes: Uint8Array, item: T, guarded: boolean): boolean {
    return this.#own.push(bytes, item, guarded)
  }

  async take(count: number, bytes: number): Promise<Spilled<T>[]> {
    for (const [queue, end] of this.#left) {
      if (queue.length === 0) continue
      const taken = await queue.take(count, bytes)
      if (queue.drained) end()
      if (taken.length > 0) return taken
    }
    return this.#own.take(count, bytes)
  }

  abandon(): T[] {
    return this.#own.abandon()
  }

  async discard(): Promise<void> {
    for (const queue of [...this.#left.keys(), this.#own]) await queue.discard()
  }

  async close(): Promise<void> {
    await Promise.all([...this.#left.keys(), this.#own].map((queue) => queue.close()))
  }
}
