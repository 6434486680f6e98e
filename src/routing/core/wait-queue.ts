/** A round-robin queue of callers that wait for a concurrency slot. */

import { RoundRobinQueue } from '../../base/core/collections/round-robin-queue.ts'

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
  readonly #waiters = new RoundRobinQueue<Waiter>()
  #lastTicket = 0
  /** Waiters that were woken and have not claimed their slot. */
  #woken = 0
  #wokenAt = 0

  get length(): number {
    return this.#waiters.length
  }

  /** Whether a caller may choose now: the queue is empty, or it consumes a wake-up. */
  admits(): boolean {
    if (this.#woken === 0) return this.length === 0
    this.#woken--
    return true
  }

  wait(ticket: number, resume: () => void, late: boolean, sender: string): Waiter {
    const waiter = new Waiter(this, ticket, resume, late, sender)
    this.#waiters.push(waiter)
    this.#lastTicket = ticket
    return waiter
  }

  /** The number of woken waiters that may still claim a slot. `now` is monotonic ms. */
  expected(now: number): number {
    if (now - this.#wokenAt > CLAIM_TIMEOUT_MS) this.#woken = 0
    return this.#woken
  }

  /** The sender whose turn it is, among those that have waited since `ticket` or longer. */
  nextSender(ticket: number): string | undefined {
    return this.#waiters.seek((waiter) => waiter.ticket <= ticket)?.sender
  }

  /** The ticket of the sender's oldest waiter, or Infinity. */
  firstOf(sender: string): number {
    return this.#waiters.peek(sender)?.ticket ?? Number.POSITIVE_INFINITY
  }

  /** Wakes the oldest waiter of a sender, by default of the next in turn. */
  wake(now: number, sender?: string): void {
    const waiter = this.#waiters.shift(sender)
    if (waiter === undefined) return
    const before = this.#woken++
    waiter.gone = true
    if (waiter.late) this.#wokenAt = now
    try {
      waiter.resume()
    } finally {
      // A synchronous waiter that did not claim its slot no longer needs it.
      if (!waiter.late) this.#woken = Math.min(this.#woken, before)
    }
  }

  /** Wakes each waiter exactly once, so those that queue again keep their order. */
  wakeAll(now: number): void {
    const last = this.#lastTicket
    while (this.nextSender(last) !== undefined) this.wake(now)
  }

  /** Called by a waiter that leaves. */
  left(waiter: Waiter): void {
    this.#waiters.forget(waiter)
  }
}
