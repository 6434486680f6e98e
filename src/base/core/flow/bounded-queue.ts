/** A bounded ring-buffer queue with watermarks. */

import { type QueueLimits, Watermarks } from './watermarks.ts'

/**
 * What happens when an item does not fit:
 * - `drop-oldest`: the oldest items are evicted.
 * - `drop-newest`: the new item is dropped.
 * - `reject`: `push` returns false. The caller should slow its source while `pressed`.
 *
 * An empty queue accepts an item of any size, so a large message can always be delivered.
 */
export type Overflow = 'drop-oldest' | 'drop-newest' | 'reject'

const INITIAL_CAPACITY = 16
/** A ring larger than this shrinks when it becomes empty. It holds the messages of one read from a link. */
const MAX_IDLE_CAPACITY = 1_024

/** Invariants: `length` ≤ maxQueue.messages; `bytes` ≤ maxQueue.bytes unless `length` is 1. */
export class BoundedQueue<T> {
  readonly #marks: Watermarks
  readonly #overflow: Overflow
  readonly #dropped: (item: T, bytes: number) => void
  #items: (T | undefined)[] = new Array(INITIAL_CAPACITY).fill(undefined)
  #sizes: number[] = new Array(INITIAL_CAPACITY).fill(0)
  #mask = INITIAL_CAPACITY - 1
  #head = 0

  /** `dropped` is called for each dropped item, but not for rejected ones. */
  constructor(limits: QueueLimits, overflow: Overflow, dropped: (item: T, bytes: number) => void) {
    this.#marks = new Watermarks(limits)
    this.#overflow = overflow
    this.#dropped = dropped
  }

  get length(): number {
    return this.#marks.messages
  }

  get bytes(): number {
    return this.#marks.bytes
  }

  /** Whether the source should be slowed; see `Watermarks`. */
  get pressed(): boolean {
    return this.#marks.pressed
  }

  fits(bytes: number): boolean {
    return this.#marks.fits(bytes)
  }

  /** Returns false if the item was not queued. */
  push(item: T, bytes: number): boolean {
    if (!this.#marks.fits(bytes)) {
      if (this.#overflow === 'reject') return false
      if (this.#overflow === 'drop-newest') {
        this.#dropped(item, bytes)
        return false
      }
      while (!this.#marks.fits(bytes)) this.#dropOldest()
    }
    const { messages } = this.#marks
    if (messages > this.#mask) this.#resize((this.#mask + 1) * 2)
    const at = (this.#head + messages) & this.#mask
    this.#items[at] = item
    this.#sizes[at] = bytes
    this.#marks.add(bytes)
    return true
  }

  #dropOldest(): void {
    const bytes = this.#sizes[this.#head]!
    const item = this.#take()!
    this.#dropped(item, bytes)
  }

  #take(): T | undefined {
    const item = this.#items[this.#head]
    this.#items[this.#head] = undefined
    const bytes = this.#sizes[this.#head]!
    this.#head = (this.#head + 1) & this.#mask
    this.#marks.remove(bytes)
    return item
  }

  *[Symbol.iterator](): Iterator<T> {
    for (let i = 0; i < this.length; i++) yield this.#items[(this.#head + i) & this.#mask]!
  }

  /** What `shift` would return. */
  peek(): T | undefined {
    return this.#marks.messages === 0 ? undefined : this.#items[this.#head]
  }

  shift(): T | undefined {
    if (this.#marks.messages === 0) return undefined
    const item = this.#take()
    if (this.#marks.messages === 0 && this.#mask >= MAX_IDLE_CAPACITY) this.#resize(INITIAL_CAPACITY)
    return item
  }

  clear(): void {
    this.#marks.clear()
    this.#resize(INITIAL_CAPACITY)
  }

  #resize(capacity: number): void {
    const items: (T | undefined)[] = new Array(capacity).fill(undefined)
    const sizes: number[] = new Array(capacity).fill(0)
    for (let i = 0; i < this.#marks.messages; i++) {
      items[i] = this.#items[(this.#head + i) & this.#mask]
      sizes[i] = this.#sizes[(this.#head + i) & this.#mask]!
    }
    this.#items = items
    this.#sizes = sizes
    this.#mask = capacity - 1
    this.#head = 0
  }
}
