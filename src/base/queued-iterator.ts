import type { MeshError } from '../../protocols/errors.ts'
import { PendingReads } from './pending-reads.ts'

/**
 * An async iterator that is fed by a producer. A subclass owns the buffer and its bound: it calls `deliver` while
 * `hasReader`, and buffers otherwise. Invariant: reads are pending only while the buffer is empty.
 */
export abstract class QueuedIterator<T> implements AsyncIterableIterator<T> {
  readonly #reads = new PendingReads<T, this>()
  #closed = false

  /** Removes and returns the oldest buffered value. */
  protected abstract take(): T | undefined
  /** Empties the buffer. */
  protected abstract discard(): void
  /** Unregisters from the producer. Called once. */
  protected abstract detach(): void

  protected get hasReader(): boolean {
    return this.#reads.length > 0
  }

  /** Answers the oldest pending read, or fails it. */
  protected deliver(value: T | MeshError): void {
    this.#reads.answer(value)
  }

  next(): Promise<IteratorResult<T>> {
    const value = this.take()
    if (value !== undefined) return Promise.resolve({ done: false, value })
    return this.#closed ? Promise.resolve({ done: true, value: undefined }) : this.#reads.wait(this)
  }

  return(): Promise<IteratorResult<T>> {
    this.discard()
    this.close()
    return Promise.resolve({ done: true, value: undefined })
  }

  /** Ends the iteration once the buffered values are read. */
  close(): void {
    if (this.#closed) return
    this.#closed = true
    this.detach()
    this.#reads.end()
  }

  [Symbol.asyncIterator](): this {
    return this
  }
}
