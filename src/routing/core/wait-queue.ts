/** A round-robin queue of callers that wait for a concurrency slot. */

import { RemovableQueue } from '../../base/core/collections/removable-queue.ts'

/** How long a slot is kept for a `late` waiter. It normally claims the slot in the same event-loop iteration. */
const CLAIM_TIMEOUT_MS = 5

export class Waiter {
  readonly resume: () => void
  /** Increases in order of arrival. */
  readonly ticket: number
  /** It claims its slot shortly after `resume`, not during it. */
  readonly late: boolean
  readonly #line: WaitQueue
  readonly sender: string
  gone = false

  constructor(line: WaitQueue, ticket: number, resume: () => void, late: boolean, sender: string) {
    this.sender = sender
    this.#line = line
    this.ticket = ticket
    this.resume = resume
    this.late = late
  }

  /** Leaves the queue. Safe to call twice. */
  leave(): void {
    if (this.gone) return
    this.gone = true
    this.#line.left(this)
  }
}

/** Senders are served round robin, and the waiters of one sender keep their order. Woken waiters take precedence over new callers. */
export class WaitQueue {
  /** In round-robin order. No queue is empty. */
  readonly #bySender = new Map<string, RemovableQueue<Waiter>>()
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

  wait(ticket: number, resume: () => void, late: boolean, sender: string): Waiter {
    const waiter = new Waiter(this, ticket, resume, late, sender)
    let queue = this.#bySender.get(sender)
    if (queue === undefined) this.#bySender.set(sender, (queue = new RemovableQueue()))
    queue.push(waiter)
    this.length++
    return waiter
  }

  /** The number of woken waiters that may still claim a slot. `now` is monotonic ms. */
  expected(now: number): number {
    if (now - this.#wokenAt > CLAIM_TIMEOUT_MS) this.#woken = 0
    return this.#woken
  }

  /** The next waiter's ticket, or Infinity. */
  get first(): number {
    return this.length === 0 ? Number.POSITIVE_INFINITY : this.#next.peek()!.ticket
  }

  get #next(): RemovableQueue<Waiter> {
    return this.#bySender.values().next().value!
  }

  /** Wakes the next waiter. */
  wake(now: number): void {
    if (this.length === 0) return
    const queue = this.#next
    const waiter = queue.shift()!
    const before = this.#woken++
    waiter.gone = true
    this.length--
    if (queue.length === 0 || this.#bySender.size > 1) {
      this.#bySender.delete(waiter.sender)
      if (queue.length > 0) this.#bySender.set(waiter.sender, queue)
    }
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
  left({ sender }: Waiter): void {
    const queue = this.#bySender.get(sender)!
    this.length--
    queue.forget()
    if (queue.length === 0) this.#bySender.delete(sender)
  }
}
