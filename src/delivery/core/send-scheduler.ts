/** Picks the next tracked message to send, with per-key order and a window for each destination and type. */

import { DeadlineHeap, type Due } from '../../base/core/collections/deadline-heap.ts'
import { RoundRobinQueue } from '../../base/core/collections/round-robin-queue.ts'
import {
  AdaptiveWindow,
  isLongPath,
  MESSAGE_OVERHEAD_BYTES,
  MinRoundTrip,
  WindowBudget
} from '../../base/core/flow/adaptive-window.ts'
import { MAX_RANGES } from './dedup-window.ts'
import { KeyOrder, type Ordered } from './key-order.ts'

export interface ScheduledSend extends Ordered {
  /** Increases in send order. */
  readonly ticket: number
  /** Its size in memory while it is admitted. */
  readonly bytes: number
  /** Names the messages that share a window. */
  readonly window: string
  /** The senders of one window take turns. */
  readonly sender: string
  /** Owned by the scheduler. A `suspended` message keeps its key, but uses no window. */
  admission: 'fresh' | 'admitted' | 'suspended' | 'resumed'
}

export interface WindowLimits {
  readonly messages: number
  readonly bytes: number
}

/** A window always gets this fraction of the limits, so that many slow ones cannot shut out another. */
const GUARANTEED_SHARE = 1 / 64
/** The guaranteed shares may raise the total to this multiple of the limits. */
const OVERDRAFT = 4
/** The extra messages of all windows. Each unsettled message may cost a receiver one range for deduplication. */
const MAX_EXTRA = MAX_RANGES / 2

/**
 * Admits the oldest message whose window has room. A window may use as much as is still free, so a slow one takes at
 * most half. This is the dynamic threshold of Choudhury and Hahne with alpha = 1 ("Dynamic Queue Length Thresholds for
 * Shared-Memory Packet Switches", IEEE/ACM Transactions on Networking, 1998).
 *
 * On a long path, a window whose messages are acknowledged as fast as the round trip allows gets extra messages from the
 * node's window budget. They do not count towards the shared message limit, but their bytes do.
 *
 * Invariants:
 * - Only the oldest unsettled message of a key is admitted.
 * - Admitted messages stay within `OVERDRAFT` times the limits, except for extra messages and the bytes of the last one.
 */
export class SendScheduler<T extends ScheduledSend> {
  readonly #limits: WindowLimits
  readonly #budget: WindowBudget
  readonly #order = new KeyOrder<T>()
  readonly #windows = new Map<string, Window<T>>()
  /** Windows with queued messages, by the ticket of the first. */
  readonly #open = new DeadlineHeap<Window<T>>()
  /** Windows that were found full. Each uses at least its guaranteed share, which keeps this list short. */
  readonly #full: Window<T>[] = []
  #messages = 0
  #bytes = 0
  #extraUsed = 0

  constructor(limits: WindowLimits, budget = new WindowBudget(0)) {
    this.#limits = limits
    this.#budget = budget
  }

  add(item: T): void {
    if (this.#order.enter(item)) this.#enqueue(item, 'fresh')
  }

  /** Admits and returns the next message, if any. */
  next(): T | undefined {
    const { messages, bytes } = this.#limits
    if (this.#messages >= OVERDRAFT * messages || this.#bytes >= OVERDRAFT * bytes) return undefined
    for (let window = this.#open.take(Infinity); window !== undefined; window = this.#open.take(Infinity)) {
      if (window.length === 0) continue
      if (!this.#hasRoom(window)) {
        window.full = true
        this.#full.push(window)
        continue
      }
      const item = window.resumed.shift() ?? window.fresh.shift()!
      item.admission = 'admitted'
      this.#count(window, 1, item.bytes)
      this.#offer(window)
      return item
    }
    return undefined
  }

  /** Records the acknowledgement of a message, before it has `ended`. Times are in ms. */
  acknowledged(item: T, now: number, roundTrip: number | undefined): void {
    if (item.admission !== 'admitted' || !isLongPath(roundTrip)) return
    const window = this.#windows.get(item.window)!
    const min = this.#limits.messages / 2
    const range = { min, max: min + MAX_EXTRA, cost: MESSAGE_OVERHEAD_BYTES }
    const adaptive = (window.adaptive ??= new AdaptiveWindow(range, this.#budget))
    adaptive.consume(1, now, (window.roundTrip ??= new MinRoundTrip()).update(roundTrip, now))
    if (window.length > 0) adaptive.grow()
    window.extra = adaptive.size - min
  }

  /** Frees the room of an admitted message that is running or has to wait. */
  suspend(item: T): void {
    if (item.admission !== 'admitted') return
    item.admission = 'suspended'
    const window = this.#windows.get(item.window)!
    this.#count(window, -1, -item.bytes)
    this.#deleteIfUnused(window)
    for (let full = this.#full.pop(); full !== undefined; full = this.#full.pop()) {
      full.full = false
      this.#offer(full)
    }
  }

  /** Queues a suspended message ahead of those that have not been admitted yet. */
  resume(item: T): void {
    this.#enqueue(item, 'resumed')
  }

  followers(item: T): number {
    return this.#order.followers(item)
  }

  /** Removes a settled message in any state, and releases the next one with its key. */
  ended(item: T): void {
    if (item.admission === 'resumed' || (item.admission === 'fresh' && !this.#order.waits(item))) {
      const window = this.#windows.get(item.window)!
      window[item.admission].forget(item)
      this.#deleteIfUnused(window)
    } else this.suspend(item)
    const next = this.#order.ended(item)
    if (next !== undefined) this.#enqueue(next, 'fresh')
  }

  #enqueue(item: T, queue: 'fresh' | 'resumed'): void {
    let window = this.#windows.get(item.window)
    if (window === undefined) this.#windows.set(item.window, (window = new Window(item.window)))
    item.admission = queue
    window[queue].push(item)
    this.#offer(window)
  }

  #offer(window: Window<T>): void {
    if (window.slot >= 0 || window.full || window.length === 0) return
    window.at = (window.resumed.peek() ?? window.fresh.peek()!).ticket
    this.#open.add(window)
  }

  #hasRoom(window: Window<T>): boolean {
    const { bytes } = this.#limits
    return (
      (this.#hasSharedRoom(window) || (window.extraUsed < window.extra && this.#extraUsed < MAX_EXTRA)) &&
      window.bytes < Math.max(bytes - this.#bytes, bytes * GUARANTEED_SHARE)
    )
  }

  #hasSharedRoom(window: Window<T>): boolean {
    const { messages } = this.#limits
    return window.messages < Math.max(messages - this.#messages, messages * GUARANTEED_SHARE)
  }

  /** Extra room is used last and freed first. */
  #count(window: Window<T>, messages: 1 | -1, bytes: number): void {
    window.bytes += bytes
    this.#bytes += bytes
    if (messages === 1 ? !this.#hasSharedRoom(window) : window.extraUsed > 0) {
      window.extraUsed += messages
      this.#extraUsed += messages
      return
    }
    window.messages += messages
    this.#messages += messages
  }

  #deleteIfUnused(window: Window<T>): void {
    if (window.messages > 0 || window.length > 0) return
    window.adaptive?.release()
    this.#windows.delete(window.name)
  }
}

class Window<T extends ScheduledSend> implements Due {
  readonly name: string
  readonly resumed = new RoundRobinQueue<T>()
  readonly fresh = new RoundRobinQueue<T>()
  /** What its admitted messages use. */
  messages = 0
  bytes = 0
  /** How many messages it may have in addition on a long path, and how many it has. */
  extra = 0
  extraUsed = 0
  adaptive: AdaptiveWindow | undefined
  roundTrip: MinRoundTrip | undefined
  full = false
  at = 0
  slot = -1

  constructor(name: string) {
    this.name = name
  }

  get length(): number {
    return this.resumed.length + this.fresh.length
  }
}
