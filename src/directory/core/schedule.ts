/** Paces the DHT announcements of agent names, including renewals and retries. */

/** All durations are in ms. */
export interface ScheduleOptions {
  /** Time between two announcements of one name. */
  renewAfter: number
  /** Delay after a failed announcement. */
  retryAfter: number
  /** Minimum time between the starts of any two announcements, so that many names cause no burst. */
  gap: number
  /** Maximum announcements in flight. */
  concurrency: number
}

/**
 * Each name is either running or in one of three queues. Each queue has a constant delay, so insertion order is due
 * order and every operation is O(1).
 */
export class AnnouncementSchedule {
  readonly #options: ScheduleOptions
  readonly #fresh = new Map<string, number>()
  readonly #failed = new Map<string, number>()
  readonly #later = new Map<string, number>()
  readonly #running = new Set<string>()
  /** Names withdrawn while their announcement was in flight. */
  readonly #withdrawn = new Set<string>()
  #nextStart = 0

  constructor(options: ScheduleOptions) {
    this.#options = options
  }

  get size(): number {
    return this.#fresh.size + this.#failed.size + this.#later.size + this.#running.size - this.#withdrawn.size
  }

  add(name: string, now: number): void {
    this.#withdrawn.delete(name)
    if (this.#running.has(name) || this.#failed.has(name) || this.#later.has(name) || this.#fresh.has(name)) return
    this.#fresh.set(name, now)
  }

  remove(name: string): void {
    for (const queue of [this.#fresh, this.#failed, this.#later]) queue.delete(name)
    if (this.#running.has(name)) this.#withdrawn.add(name)
  }

  /** Marks the next due name as running and returns it, or undefined if none may start now. */
  take(now: number): string | undefined {
    if (now < this.#nextStart || this.#running.size >= this.#options.concurrency) return undefined
    // New names come first, then renewals, then retries.
    for (const queue of [this.#fresh, this.#later, this.#failed]) {
      const [head] = queue
      if (head === undefined || head[1] > now) continue
      queue.delete(head[0])
      this.#running.add(head[0])
      this.#nextStart = now + this.#options.gap
      return head[0]
    }
    return undefined
  }

  /** The announcement that `take` started has ended. */
  done(name: string, succeeded: boolean, now: number): void {
    if (!this.#running.delete(name) || this.#withdrawn.delete(name)) return
    if (succeeded) this.#later.set(name, now + this.#options.renewAfter)
    else this.#failed.set(name, now + this.#options.retryAfter)
  }

  /** When `take` can next succeed. Undefined if the queues are empty or the concurrency limit is reached. */
  nextDue(): number | undefined {
    if (this.#running.size >= this.#options.concurrency) return undefined
    const heads = [this.#fresh, this.#failed, this.#later].flatMap(([head]) => (head === undefined ? [] : [head[1]]))
    return heads.length === 0 ? undefined : Math.max(this.#nextStart, Math.min(...heads))
  }
}
