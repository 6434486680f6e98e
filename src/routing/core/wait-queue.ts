/** A FIFO queue of callers that wait for a concurrency slot. */

/** How long a slot is kept for a `late` waiter. It normally claims the slot in the same event-loop iteration. */
const CLAIM_TIMEOUT_MS = 5

export class Waiter {
  readonly resume: () => void
  /** Increases in order of arrival. */
  readonly ticket: number
  /** It claims its slot shortly after `resume`, not during it. */
  readonly late: boolean
  readonly #line: WaitQueue
  waits = true

  constructor(line: WaitQueue, ticket: number, resume: () => void, late: boolean) {
    this.#line = line
    this.ticket = ticket
    this.resume = resume
    this.late = late
  }

  /** Leaves the queue. Safe to call twice. */
  leave(): void {
    if (!this.waits) return
    this.waits = false
    this.#line.left()
  }
}

/** Woken waiters take precedence over new callers. */
export class WaitQueue {
  /** Valid from `#head` on. May include waiters that have left. */
  #waiting: Waiter[] = []
  #head = 0
  length = 0
  /** Waiters that were woken and have not claimed their slot. */
  #woken = 0
  #wokenAt = 0

  /** Whether a caller may choose now: the queue is empty, or it consumes a wake-up. */
  admits(): boolean {
    if (this.#woken === 0) return this.length === 0
    this.#woken--
    return true
  }

  wait(ticket: number, resume: () => void, late: boolean): Waiter {
    const waiter = new Waiter(this, ticket, resume, late)
    this.#waiting.push(waiter)
    this.length++
    return waiter
  }

  /** The number of woken waiters that may still claim a slot. `now` is monotonic ms. */
  expected(now: number): number {
    if (now - this.#wokenAt > CLAIM_TIMEOUT_MS) this.#woken = 0
    return this.#woken
  }

  /** The oldest waiter's ticket, or Infinity. */
  get first(): number {
    if (this.length === 0) return Number.POSITIVE_INFINITY
    while (!this.#waiting[this.#head]!.waits) this.#head++
    return this.#waiting[this.#head]!.ticket
  }

  /** Wakes the oldest waiter. */
  wake(now: number): void {
    if (this.first === Number.POSITIVE_INFINITY) return
    const waiter = this.#waiting[this.#head++]!
    const before = this.#woken++
    waiter.leave()
    if (waiter.late) this.#wokenAt = now
    try {
      waiter.resume()
    } finally {
      // A synchronous waiter that did not claim its slot no longer needs it.
      if (!waiter.late) this.#woken = Math.min(this.#woken, before)
    }
  }

  wakeAll(now: number): void {
    for (let left = this.length; left > 0; left--) this.wake(now)
  }

  /** Called by a waiter that leaves. */
  left(): void {
    this.length--
    if (this.length === 0) {
      this.#waiting = []
      this.#head = 0
    } else if (this.#waiting.length > 2 * this.length + SPARE) {
      this.#waiting = this.#waiting.slice(this.#head).filter(({ waits }) => waits)
      this.#head = 0
    }
  }
}

/** Stale entries tolerated before the array is compacted. */
const SPARE = 64
