/** Paces the DHT announcements of agent names, including renewals and retries. */

/** All durations are in ms. */
export interface ScheduleOptions {
  /** Delay after a failed announcement. */
  retryAfter: number
  /** Minimum time between the starts of any two announcements, so that many names cause no burst. */
  gap: number
  /** Maximum announcements in flight. */
  concurrency: number
}

/**
 * A name that is due waits in one of three queues. Each queue has a constant delay, so insertion order is due order and
 * every operation is O(1).
 */
export class AnnouncementSchedule {
  readonly #options: ScheduleOptions
  readonly #fresh = new Map<string, number>()
  readonly #renewals = new Map<string, number>()
  readonly #failed = new Map<string, number>()
  /** In the order of precedence. */
  readonly #queues = [this.#fresh, this.#renewals, this.#failed]
  #running = 0
  #nextStart = 0

  constructor(options: ScheduleOptions) {
    this.#options = options
  }

  add(name: string, now: number): void {
    this.#enqueue(this.#fresh, name, now)
  }

  renew(name: string, now: number): void {
    this.#enqueue(this.#renewals, name, now)
  }

  retry(name: string, now: number): void {
    this.#enqueue(this.#failed, name, now + this.#options.retryAfter)
  }

  /** A name that already waits keeps its place, so frequent renewals starve none. */
  #enqueue(queue: Map<string, number>, name: string, due: number): void {
    if (!this.#queues.some((other) => other.has(name))) queue.set(name, due)
  }

  remove(name: string): void {
    for (const queue of this.#queues) queue.delete(name)
  }

  /** Returns the next due name, or undefined if none may start now. Call `done` when its announcement has ended. */
  take(now: number): string | undefined {
    if (now < this.#nextStart || this.#running >= this.#options.concurrency) return undefined
    for (const queue of this.#queues) {
      const [head] = queue
      if (head === undefined || head[1] > now) continue
      queue.delete(head[0])
      this.#running++
      this.#nextStart = now + this.#options.gap
      return head[0]
    }
    return undefined
  }

  done(): void {
    this.#running--
  }

  /** When `take` can next succeed. Undefined if the queues are empty or the concurrency limit is reached. */
  nextDue(): number | undefined {
    if (this.#running >= this.#options.concurrency) return undefined
    const heads = this.#queues.flatMap(([head]) => (head === undefined ? [] : [head[1]]))
    return heads.length === 0 ? undefined : Math.max(this.#nextStart, Math.min(...heads))
  }
}
