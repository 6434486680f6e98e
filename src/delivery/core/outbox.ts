/**
 * The retry state machine of acknowledged messages. It decides when to transmit, retry or give up. The router picks the
 * receiver of each attempt.
 */

import type { ErrorCode } from '../../../protocols/errors.ts'
import { DeadlineHeap } from '../../base/core/deadline-heap.ts'
import type { Machine, Random, Sink } from '../../base/core/machine.ts'
import { MAX_RETRY_AFTER, type RetryPolicy, retryDelay } from '../../base/core/retry.ts'

/**
 * The retry state of one message.
 *
 * Invariants: an entry is never both in flight and waiting. Its last effect is a single `done` or `given-up`, no later
 * than `expires`, even if an attempt is still open.
 */
export interface OutboxEntry {
  policy: RetryPolicy
  /** Monotonic ms after which no further attempt is made. */
  expires: number
  attempts: number
  /** Attempts that do not count against `policy.maxRetries`. */
  uncounted: number
  state: 'new' | 'in-flight' | 'waiting' | 'settled'
  /** Owned by the outbox: the entry's next deadline and its heap index. */
  at: number
  slot: number
  /** Why the last attempt failed. */
  failure: unknown
}

export type OutboxInput<P extends OutboxEntry> =
  | { kind: 'send'; outboxEntry: P }
  /** Nothing was sent. Undoes the attempt and returns the entry to its state after `keep`. */
  | { kind: 'withdraw'; outboxEntry: P }
  | { kind: 'acknowledged'; outboxEntry: P }
  /**
   * The attempt failed. `final` prevents retries, and `delay` (ms, at most a day) overrides the strategy. A `uncounted`
   * attempt does not count towards the limit.
   */
  | { kind: 'failed'; outboxEntry: P; error: unknown; final?: boolean; delay?: number | undefined; uncounted?: boolean }
  | { kind: 'tick' }
  /** Stops retrying. Entries with a deadline fail with this error now, and the others when their attempt fails. */
  | { kind: 'close'; error: unknown }

export type OutboxEffect<P extends OutboxEntry> =
  | { kind: 'transmit'; outboxEntry: P }
  | { kind: 'done'; outboxEntry: P }
  | { kind: 'given-up'; outboxEntry: P; code: ErrorCode | undefined; error: unknown }

export class Outbox<P extends OutboxEntry> implements Machine<OutboxInput<P>, OutboxEffect<P>> {
  readonly #random: Random
  /** Entries that wait for a retry or can expire. */
  readonly #due = new DeadlineHeap<P>()
  /** The number of unsettled entries. */
  size = 0
  #closed: { error: unknown } | undefined

  constructor(random: Random) {
    this.#random = random
  }

  /** When a `tick` is due next (monotonic ms); Infinity if no entry is waiting. */
  get wakeAt(): number {
    return this.#due.next
  }

  handle(input: OutboxInput<P>, now: number, sink: Sink<OutboxEffect<P>>): void {
    switch (input.kind) {
      case 'send':
        this.size++
        if (this.#closed === undefined) this.#transmit(input.outboxEntry, sink)
        else this.#giveUp(input.outboxEntry, undefined, this.#closed.error, sink)
        break
      case 'withdraw':
        input.outboxEntry.attempts--
        input.outboxEntry.state = 'new'
        break
      case 'acknowledged':
        this.acknowledge(input.outboxEntry, sink)
        break
      case 'failed':
        this.#failed(input, now, sink)
        break
      case 'tick':
        for (let due = this.#due.take(now); due !== undefined; due = this.#due.take(now)) {
          if (now >= due.expires) this.#giveUp(due, 'ERR_TTL', due.failure, sink)
          else this.#transmit(due, sink)
        }
        break
      case 'close':
        this.#closed = { error: input.error }
        for (let due = this.#due.take(Infinity); due !== undefined; due = this.#due.take(Infinity)) {
          this.#giveUp(due, undefined, input.error, sink)
        }
        break
    }
  }

  /** Adds an entry that is not sent until `begin`. It can expire meanwhile. */
  keep(outboxEntry: P): void {
    this.size++
    this.#expire(outboxEntry)
  }

  /** Starts an attempt for an entry added by `keep`. */
  begin(outboxEntry: P, sink: Sink<OutboxEffect<P>>): void {
    this.#transmit(outboxEntry, sink)
  }

  /** Handles `acknowledged` without allocating an input. A late acknowledgement still counts. */
  acknowledge(outboxEntry: P, sink: Sink<OutboxEffect<P>>): void {
    if (outboxEntry.state === 'settled') return
    this.#settle(outboxEntry)
    sink.push({ kind: 'done', outboxEntry })
  }

  /** Settles an entry without producing an effect. */
  discard(outboxEntry: P): void {
    if (outboxEntry.state !== 'settled') this.#settle(outboxEntry)
  }

  #failed(input: Extract<OutboxInput<P>, { kind: 'failed' }>, now: number, sink: Sink<OutboxEffect<P>>): void {
    const { outboxEntry, error } = input
    if (outboxEntry.state !== 'in-flight') return
    outboxEntry.failure = error
    this.#due.remove(outboxEntry)
    if (input.uncounted === true) outboxEntry.uncounted++
    const delay =
      requestedDelay(input.delay) ?? retryDelay(outboxEntry.policy.strategy, outboxEntry.attempts, this.#random)
    if (this.#closed !== undefined) {
      this.#giveUp(outboxEntry, undefined, this.#closed.error, sink)
    } else if (input.final === true) {
      this.#giveUp(outboxEntry, undefined, error, sink)
    } else if (outboxEntry.attempts - outboxEntry.uncounted > outboxEntry.policy.maxRetries) {
      this.#giveUp(outboxEntry, 'ERR_MAX_RETRIES', error, sink)
    } else if (now + delay >= outboxEntry.expires) {
      this.#giveUp(outboxEntry, 'ERR_TTL', error, sink)
    } else {
      outboxEntry.state = 'waiting'
      outboxEntry.at = now + delay
      this.#due.add(outboxEntry)
    }
  }

  #transmit(outboxEntry: P, sink: Sink<OutboxEffect<P>>): void {
    outboxEntry.state = 'in-flight'
    outboxEntry.attempts++
    this.#expire(outboxEntry)
    sink.push({ kind: 'transmit', outboxEntry })
  }

  /** Schedules the expiry, unless `keep` already has. */
  #expire(outboxEntry: P): void {
    if (outboxEntry.expires === Number.POSITIVE_INFINITY || outboxEntry.slot >= 0) return
    outboxEntry.at = outboxEntry.expires
    this.#due.add(outboxEntry)
  }

  #giveUp(outboxEntry: P, code: ErrorCode | undefined, error: unknown, sink: Sink<OutboxEffect<P>>): void {
    this.#settle(outboxEntry)
    sink.push({ kind: 'given-up', outboxEntry, code, error })
  }

  #settle(outboxEntry: P): void {
    this.#due.remove(outboxEntry)
    outboxEntry.state = 'settled'
    this.size--
  }
}

/** Clamps a delay requested by a handler or peer. Returns undefined if it is missing or invalid. */
function requestedDelay(delay: number | undefined): number | undefined {
  return delay !== undefined && delay >= 0 ? Math.min(delay, MAX_RETRY_AFTER) : undefined
}
