/** Decides when a subscription's handler gets each message, and when a message is given up. */

import type { RetryAdvice } from '../../../../protocols/errors.ts'
import { NO_JITTER, RETRY_BASE, type RetryPolicy } from '../../../base/core/retry.ts'
import { Charges, type Outcome } from '../../../delivery/core/failure-policy.ts'
import { KeyedSerialQueue } from '../../../delivery/core/keyed-serial-queue.ts'
import { PROBE_POLL_MS, type ProbeCandidate } from '../../../routing/core/failure-streak.ts'
import { OutlierDetector } from '../../../routing/core/outlier-detector.ts'
import { lastRetryPatience, publicationPolicy } from '../../core/queue-types.ts'
import type { Lease, LeaseQueue } from './lease-queue.ts'

/** How a run of a handler ended, if it did not succeed. `delay` is what the handler has asked for, in ms. */
export interface Failure {
  readonly outcome: Outcome
  readonly error: unknown
  readonly delay: number | undefined
  readonly advice?: RetryAdvice | undefined
}

/** A message that has left the queue and is not finished. Times are monotonic ms. */
interface Entry<T> {
  readonly lease: Lease<T>
  readonly key: string | undefined
  readonly charges: Charges
  dueAt: number
  failedAt: number
  /** When its current run began. Undefined once that run is judged. */
  began: number | undefined
}

/** The handler is the only worker of its pool. */
const HANDLER = 'handler'
const pool = (): string[] => [HANDLER]

/**
 * Retry scheduler over a `LeaseQueue`, with the failure policy and the probes of any pool. A message keeps its lease
 * until it is finished, so the queue bounds the waiting messages and a stored position does not pass them.
 *
 * Invariant: of the messages with one key, only the oldest is waiting or running.
 */
export class RetrySchedule<T> {
  readonly #queue: LeaseQueue<T>
  readonly #keyOf: (item: T) => string | undefined
  readonly #policy: RetryPolicy
  readonly #judge = new OutlierDetector<string>()
  readonly #entries = new Map<Lease<T>, Entry<T>>()
  readonly #byKey = new KeyedSerialQueue<Entry<T>>()
  /** The entries that run once they are due, oldest first. */
  readonly #waiting: Entry<T>[] = []

  constructor(queue: LeaseQueue<T>, keyOf: (item: T) => string | undefined, maxRetries: number) {
    this.#queue = queue
    this.#keyOf = keyOf
    this.#policy = publicationPolicy(maxRetries, RETRY_BASE)
  }

  /** For how many ms the handler has been getting only probes, or 0. */
  failingFor(now: number): number {
    return this.#judge.failingFor(now)
  }

  /** Whether a message waits for its time or behind its key. */
  get isHolding(): boolean {
    return this.#waiting.length + this.#byKey.waiting > 0
  }

  /** The key with the most unfinished messages, or undefined if more of them have no key. */
  busiestKey(): string | undefined {
    const groups = [...Map.groupBy(this.#entries.values(), ({ key }) => key)]
    return groups.sort(([, a], [, b]) => b.length - a.length)[0]?.[0]
  }

  /** When to call `lease` again after it has returned nothing. */
  due(now: number): number {
    const due = this.#waiting.reduce((min, entry) => Math.min(min, this.#dueOf(entry)), Infinity)
    return this.#judge.isFailing(now) ? Math.max(due, now + PROBE_POLL_MS) : due
  }

  /** Returns the message that may run now, if any. */
  lease(now: number): Lease<T> | undefined {
    const entry = this.#judge.isFailing(now) ? this.#nextProbe(now) : this.#next(now)
    if (entry === undefined) return undefined
    const at = this.#waiting.indexOf(entry)
    if (at >= 0) this.#waiting.splice(at, 1)
    entry.began = now
    entry.lease.attempts++
    return entry.lease
  }

  #next(now: number): Entry<T> | undefined {
    const isDue = (entry: Entry<T>): boolean => this.#dueOf(entry) <= now
    if (!this.#judge.hasStreak) return this.#waiting.find(isDue) ?? this.#read()
    // Only different messages show whether there is an outage, so new ones go ahead of retries.
    return this.#waiting.find(({ lease }) => lease.attempts === 0) ?? this.#read() ?? this.#waiting.find(isDue)
  }

  #nextProbe(now: number): Entry<T> | undefined {
    for (let entry = this.#read(); entry !== undefined; entry = this.#read()) this.#wait(entry)
    const describe = (entry: Entry<T>): ProbeCandidate => ({
      runs: entry.lease.attempts,
      isLast: entry.charges.isLast(this.#policy.maxRetries),
      patience: lastRetryPatience(this.#entries.size),
      followers: () => (entry.key === undefined ? 0 : this.#byKey.waiting)
    })
    return this.#judge.nextProbe(now, () => this.#waiting.filter(({ dueAt }) => dueAt <= now), describe, pool)
  }

  /** Takes messages from the queue until one is not behind its key. */
  #read(): Entry<T> | undefined {
    for (let lease = this.#queue.lease(); lease !== undefined; lease = this.#queue.lease()) {
      lease.attempts--
      // A message that was given back to the queue still holds its key.
      const known = this.#entries.get(lease)
      if (known !== undefined) return known
      const key = this.#keyOf(lease.item)
      const entry = { lease, key, charges: new Charges(), dueAt: 0, failedAt: 0, began: undefined }
      this.#entries.set(lease, entry)
      if (key === undefined || this.#byKey.enter(key, entry)) return entry
    }
    return undefined
  }

  #dueOf({ dueAt, failedAt, charges }: Entry<T>): number {
    const isLast = charges.retries > 0 && charges.isLast(this.#policy.maxRetries)
    return isLast ? Math.max(dueAt, failedAt + this.#judge.lastRetryDelay(failedAt)) : dueAt
  }

  #wait(entry: Entry<T>): void {
    this.#waiting.splice(this.#waiting.findLastIndex(({ lease }) => lease.serial < entry.lease.serial) + 1, 0, entry)
  }

  /** Judges a run, and returns whether the message runs again. `failure` is undefined for a success. */
  ended(lease: Lease<T>, failure: Failure | undefined, now: number): boolean {
    const entry = this.#entries.get(lease)!
    const { began = now } = entry
    entry.began = undefined
    if (failure === undefined) {
      this.#judge.itemSucceeded(HANDLER, began)
      return false
    }
    const delay = this.#charge(entry, failure, began, now)
    if (delay === undefined) return false
    // Without any delay, a handler that keeps postponing would block the event loop.
    entry.dueAt = now + Math.max(1, delay)
    this.#wait(entry)
    return true
  }

  /** Returns the delay before the next run, or undefined if there is none. */
  #charge(entry: Entry<T>, { outcome, delay, advice }: Failure, began: number, now: number): number | undefined {
    const judge = this.#judge
    if (outcome !== 'failed') {
      judge.itemEnded(began, now)
      entry.charges.postponed(delay)
      const limits = { ...this.#policy, maxCrashes: Infinity, durable: true, repeatable: true }
      return entry.charges.judge(outcome, undefined, now, limits) === 'wait' ? (delay ?? RETRY_BASE) : undefined
    }
    entry.failedAt = now
    judge.itemFailed(HANDLER, entry.lease.serial, began, now, pool)
    const borrow = (): boolean => judge.lendRetry(now)
    const failure = { advice, delay, ranMs: now - began, isPoolFailing: judge.isFailing(now), borrow }
    return entry.charges.fail(failure, this.#policy, now, NO_JITTER)
  }

  /** The message is acknowledged, so its key passes to the next one. */
  finished(lease: Lease<T>): void {
    const { key, began } = this.#entries.get(lease)!
    this.#entries.delete(lease)
    if (began !== undefined) this.#judge.itemReturned(began)
    const next = key === undefined ? undefined : this.#byKey.next(key)
    if (next !== undefined) this.#wait(next)
  }
}
