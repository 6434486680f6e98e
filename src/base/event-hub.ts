/** Distributes events to multiple readers, each with a bounded buffer. */

import { QueuedIterator } from './queued-iterator.ts'

/** Maximum events buffered per reader. The oldest are dropped first. */
const MAX_BUFFERED = 1024

/** Broadcasts events to any number of async iterators. Each sees the events emitted after it was created. */
export class EventHub<T> {
  readonly #readers = new Set<{ push(event: T): void; close(): void }>()
  readonly #backlog: T[] = []
  #collecting: boolean
  #closed = false

  /** With `backlog`, events emitted before `endBacklog()` are kept for the first reader that has no filter. */
  constructor({ backlog = false }: { backlog?: boolean } = {}) {
    this.#collecting = backlog
  }

  endBacklog(): void {
    this.#collecting = false
  }

  emit(event: T): void {
    if (this.#collecting && this.#backlog.length < MAX_BUFFERED) this.#backlog.push(event)
    for (const reader of this.#readers) reader.push(event)
  }

  /** Yields matching events until the hub closes, the loop is left or the signal aborts. */
  read<S extends T = T>(signal?: AbortSignal, wanted?: (event: T) => event is S): AsyncIterableIterator<S> {
    const abort = (): void => reader.close()
    const reader = new EventReader<S>(() => {
      this.#readers.delete(filtered)
      signal?.removeEventListener('abort', abort)
    })
    const filtered = {
      push: (event: T) => {
        if (wanted === undefined || wanted(event)) reader.push(event as S)
      },
      close: () => reader.close()
    }
    if (wanted === undefined && !signal?.aborted) {
      this.endBacklog()
      for (const event of this.#backlog.splice(0)) filtered.push(event)
    }
    if (this.#closed || signal?.aborted) reader.close()
    else {
      this.#readers.add(filtered)
      signal?.addEventListener('abort', abort, { once: true })
    }
    return reader
  }

  close(): void {
    this.#closed = true
    for (const reader of this.#readers) reader.close()
  }
}

class EventReader<T> extends QueuedIterator<T> {
  readonly #left: () => void
  readonly #events: T[] = []

  constructor(left: () => void) {
    super()
    this.#left = left
  }

  push(event: T): void {
    if (this.hasReader) {
      this.deliver(event)
      return
    }
    if (this.#events.length >= MAX_BUFFERED) this.#events.shift()
    this.#events.push(event)
  }

  protected take(): T | undefined {
    return this.#events.shift()
  }

  protected discard(): void {
    this.#events.length = 0
  }

  protected detach(): void {
    this.#left()
  }
}
