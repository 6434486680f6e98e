/** Maximum events buffered per reader. The oldest are dropped first. */
const KEPT = 1024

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
    if (this.#collecting && this.#backlog.length < KEPT) this.#backlog.push(event)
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

class EventReader<T> implements AsyncIterableIterator<T> {
  readonly #left: () => void
  readonly #events: T[] = []
  /** Pending `next()` calls, oldest first. */
  readonly #waiting: ((result: IteratorResult<T>) => void)[] = []
  #closed = false

  constructor(left: () => void) {
    this.#left = left
  }

  push(event: T): void {
    const waiting = this.#waiting.shift()
    if (waiting !== undefined) {
      waiting({ done: false, value: event })
      return
    }
    if (this.#events.length >= KEPT) this.#events.shift()
    this.#events.push(event)
  }

  next(): Promise<IteratorResult<T>> {
    const event = this.#events.shift()
    if (event !== undefined) return Promise.resolve({ done: false, value: event })
    if (this.#closed) return Promise.resolve({ done: true, value: undefined })
    return new Promise((resolve) => {
      this.#waiting.push(resolve)
    })
  }

  return(): Promise<IteratorResult<T>> {
    this.close()
    this.#events.length = 0
    return Promise.resolve({ done: true, value: undefined })
  }

  close(): void {
    this.#closed = true
    this.#left()
    for (const waiting of this.#waiting.splice(0)) waiting({ done: true, value: undefined })
  }

  [Symbol.asyncIterator](): this {
    return this
  }
}
