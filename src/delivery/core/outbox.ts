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
  spared: number
  state: 'new' | 'in-flight' | 'waiting' | 'settled'
  /** Owned by the outbox: the entry's next deadline and its heap index. */
  at: number
  slot: number
  /** Why the last attempt failed. */
  failure: unknown
}

export type OutboxInput<P extends OutboxEntry> =
  | { kind: 'send'; parcel: P }
  /** Nothing was sent. Undoes the attempt and returns the entry to its state after `keep`. */
  | { kind: 'withdraw'; parcel: P }
  | { kind: 'acknowledged'; parcel: P }
  /**
   * The attempt failed. `final` prevents retries, and `delay` (ms, at most a day) overrides the strategy. A `spared`
   * attempt does not count towards the limit.
   */
  | { kind: 'failed'; parcel: P; error: unknown; final?: boolean; delay?: number | undefined; spared?: boolean }
  | { kind: 'tick' }
  /** Stops retrying. Entries with a deadline fail with this error now, and the others when their attempt fails. */
  | { kind: 'close'; error: unknown }

export type OutboxEffect<P extends OutboxEntry> =
  | { kind: 'transmit'; parcel: P }
  | { kind: 'done'; parcel: P }
  | { kind: 'given-up'; parcel: P; code: ErrorCode | undefined; error: unknown }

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

  /** When a `tick` is due next (monotonic ms); Infinity when nothing waits. */
  get wakeAt(): number {
    return this.#due.next
  }

  handle(input: OutboxInput<P>, now: number, sink: Sink<OutboxEffect<P>>): void {
    switch (input.kind) {
      case 'send':
        this.size++
        if (this.#closed === undefined) this.#transmit(input.parcel, sink)
        else this.#giveUp(input.parcel, undefined, this.#closed.error, sink)
        break
      case 'withdraw':
        input.parcel.attempts--
        input.parcel.state = 'new'
        break
      case 'acknowledged':
        this.acknowledge(input.parcel, sink)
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
  keep(parcel: P): void {
    this.size++
    this.#expire(parcel)
  }

  /** Starts an attempt for an entry added by `keep`. */
  begin(parcel: P, sink: Sink<OutboxEffect<P>>): void {
    this.#transmit(parcel, sink)
  }

  /** Handles `acknowledged` without allocating an input. A late acknowledgement still counts. */
  acknowledge(parcel: P, sink: Sink<OutboxEffect<P>>): void {
    if (parcel.state === 'settled') return
    this.#settle(parcel)
    sink.push({ kind: 'done', parcel })
  }

  /** Settles an entry without producing an effect. */
  discard(parcel: P): void {
    if (parcel.state !== 'settled') this.#settle(parcel)
  }

  #failed(input: Extract<OutboxInput<P>, { kind: 'failed' }>, now: number, sink: Sink<OutboxEffect<P>>): void {
    const { parcel, error } = input
    if (parcel.state !== 'in-flight') return
    parcel.failure = error
    this.#due.remove(parcel)
    if (input.spared === true) parcel.spared++
    const delay = requestedDelay(input.delay) ?? retryDelay(parcel.policy.strategy, parcel.attempts, this.#random)
    if (this.#closed !== undefined) {
      this.#giveUp(parcel, undefined, this.#closed.error, sink)
    } else if (input.final === true) {
      this.#giveUp(parcel, undefined, error, sink)
    } else if (parcel.attempts - parcel.spared > parcel.policy.maxRetries) {
      this.#giveUp(parcel, 'ERR_MAX_RETRIES', error, sink)
    } else if (now + delay >= parcel.expires) {
      this.#giveUp(parcel, 'ERR_TTL', error, sink)
    } else {
      parcel.state = 'waiting'
      parcel.at = now + delay
      this.#due.add(parcel)
    }
  }

  #transmit(parcel: P, sink: Sink<OutboxEffect<P>>): void {
    parcel.state = 'in-flight'
    parcel.attempts++
    this.#expire(parcel)
    sink.push({ kind: 'transmit', parcel })
  }

  /** Schedules the expiry, unless `keep` already has. */
  #expire(parcel: P): void {
    if (parcel.expires === Number.POSITIVE_INFINITY || parcel.slot >= 0) return
    parcel.at = parcel.expires
    this.#due.add(parcel)
  }

  #giveUp(parcel: P, code: ErrorCode | undefined, error: unknown, sink: Sink<OutboxEffect<P>>): void {
    this.#settle(parcel)
    sink.push({ kind: 'given-up', parcel, code, error })
  }

  #settle(parcel: P): void {
    this.#due.remove(parcel)
    parcel.state = 'settled'
    this.size--
  }
}

/** Clamps a delay requested by a handler or peer. Returns undefined if it is missing or invalid. */
function requestedDelay(delay: number | undefined): number | undefined {
  return delay !== undefined && delay >= 0 ? Math.min(delay, MAX_RETRY_AFTER) : undefined
}
