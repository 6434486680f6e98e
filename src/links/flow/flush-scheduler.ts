import { attemptAll } from '../../base/attempt-all.ts'
import { microtask } from '../../base/microtask.ts'
import type { Clock } from '../../base/ports.ts'
import { releaseSlab } from './slab-pool.ts'

/**
 * A burst to an idle receiver is flushed after this many messages or requests. If a sender's whole window left as
 * one batch, the two nodes would take turns instead of working in parallel.
 */
export const EARLY_FLUSH_MESSAGES = 128

export interface Flushable {
  flush(): void
}

/**
 * Schedules link flushes. A link's first flush in an event loop iteration runs in a microtask, so a single message is
 * not delayed. Later sends are batched until the iteration ends.
 */
export class FlushScheduler {
  readonly #clock: Clock
  #due: Flushable[] = []
  readonly #spent: Uint8Array[] = []
  #armed = false
  /** Counts event loop iterations in which something was sent. */
  number = 0

  #wall = 0
  #monotonic = 0
  #readIn = -1
  #reads = 0

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /**
   * Cached time, refreshed each iteration and every 16 reads, which saves about 10% of a send. The cache is bypassed
   * while no flush is scheduled, because nothing would invalidate it.
   */
  get wall(): number {
    if (!this.#armed) return this.#clock.now()
    this.#read()
    return this.#wall
  }

  get monotonic(): number {
    if (!this.#armed) return this.#clock.monotonic()
    this.#read()
    return this.#monotonic
  }

  #read(): void {
    if (this.#readIn === this.number && this.#reads++ < 16) return
    this.#readIn = this.number
    this.#reads = 0
    this.#wall = this.#clock.now()
    this.#monotonic = this.#clock.monotonic()
  }

  /** `lastFlush` is the iteration in which the link last flushed. */
  schedule(link: Flushable, lastFlush: number): void {
    // An unscheduled flush, as when a stream opens, must not delay the first message.
    const first = !this.#armed
    if (first) {
      this.#armed = true
      this.#clock.endOfIteration(this.#end)
    }
    if (!first && lastFlush === this.number) this.#due.push(link)
    else microtask(() => link.flush())
  }

  /** Frees slabs at the end of the iteration, when no running code can still read them. */
  release(slabs: readonly Uint8Array[]): void {
    this.#spent.push(...slabs)
    this.cacheTime()
  }

  /** Turns on the cached time until the iteration ends. Call it before a batch of work that reads the time. */
  cacheTime(): void {
    if (this.#armed) return
    this.#armed = true
    this.#clock.endOfIteration(this.#end)
  }

  readonly #end = (): void => {
    this.#armed = false
    this.number++
    if (this.#spent.length > 0) this.#spent.splice(0).forEach(releaseSlab)
    const due = this.#due
    if (due.length === 0) return
    this.#due = []
    attemptAll(due, flush)
  }
}

function flush(link: Flushable): void {
  link.flush()
}
