/** Predicts how long a new item would wait at a worker that cannot return it. */

import type { HandlerReport } from '../../../protocols/jobs/messages.ts'

/** The least time between two queries, once the worker has measured its handler. */
const QUERY_INTERVAL_MS = 100
const RETRY_AFTER_MS = 1_000

/**
 * A fluid model of one handler's queue. Each send adds an item, the items drain at the pace of the latest report, and a
 * report corrects the count, also for other senders. A burst is therefore judged before any answer can arrive.
 *
 * Every item may wait for the worker's event loop. Only unacknowledged messages wait for a slot, because a worker without
 * a free slot returns the others. All times are in monotonic ms.
 */
export class WaitEstimator {
  #report: HandlerReport | undefined
  /** At `#updatedAt`: the items that need a slot, and those that need the event loop. */
  #held = 0
  #calls = 0
  #updatedAt = 0
  #heldSinceQuery = 0
  #isAcknowledged = true
  /** When the open query would have been answered by an idle worker. */
  #expectedAt: number | undefined
  /** An answer that was late by some time predicts the same delay, which then runs down. */
  #lagsUntil = 0
  #dueAt = 0

  sent(now: number, isAcknowledged: boolean): void {
    this.#drain(now)
    this.#isAcknowledged = isAcknowledged
    if (!isAcknowledged) {
      this.#held++
      this.#heldSinceQuery++
    }
    if (this.#report?.block) this.#calls++
  }

  /** The wait in ms. Undefined if the item may need a slot that is taken for an unknown time. */
  wait(now: number): number | undefined {
    this.#drain(now)
    const { slots = 1, run, block = 0 } = this.#report ?? {}
    const forLoop = Math.max(this.#calls * block, now - (this.#expectedAt ?? now), this.#lagsUntil - now)
    if (this.#isAcknowledged || this.#held + 1 <= slots) return forLoop
    return run === undefined ? undefined : Math.max(forLoop, ((this.#held + 1 - slots) * run) / slots)
  }

  isDue(now: number): boolean {
    return this.#expectedAt === undefined && now >= this.#dueAt
  }

  asked(now: number, roundTrip: number): void {
    this.#expectedAt = now + roundTrip
    this.#heldSinceQuery = 0
  }

  /** `report` is undefined if the query has failed. */
  answered(now: number, report: HandlerReport | undefined): void {
    this.#lagsUntil = now + (now - this.#expectedAt!)
    this.#expectedAt = undefined
    this.#report = report
    this.#drain(now)
    const isEager = report?.run === undefined && !this.#isAcknowledged
    this.#dueAt = now + (report === undefined ? RETRY_AFTER_MS : isEager ? 0 : QUERY_INTERVAL_MS)
    // The report may lack the items that were sent after the query.
    if (report !== undefined) this.#held = Math.max(report.held, Math.min(this.#held, this.#heldSinceQuery))
  }

  #drain(now: number): void {
    const elapsed = Math.max(0, now - this.#updatedAt)
    this.#updatedAt += elapsed
    if (this.#report === undefined) return
    const { slots, run, block } = this.#report
    this.#calls = block === 0 ? 0 : Math.max(0, this.#calls - elapsed / block)
    if (run !== undefined) this.#held = run === 0 ? 0 : Math.max(0, this.#held - (elapsed * slots) / run)
  }
}
