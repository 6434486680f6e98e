/** The judge of workers and pools: finds the workers that fail far more often than others, and pools that fail as a whole. */

import { backoff } from '../../base/core/retry.ts'
import { EVIDENCE_MS, FailureStreak, type ProbeCandidate } from './failure-streak.ts'
import { OutcomeWindow } from './outcome-window.ts'

/** The agent on `peer` fails items of this type far more often than its other instances. It gets none for `duration` ms. */
export interface EjectionEvent {
  kind: 'worker-ejected'
  agent: string
  type: string
  peer: string
  duration: number
}

/** The recent outcomes that are compared. */
const WINDOW = 20
/** The fewest failures that eject a worker, as in Envoy's `consecutive_5xx`. */
const MIN_FAILURES = 5
/** How far a worker's failure rate must be above that of the others. Chance alone rarely makes such a gap. */
const MIN_EXCESS_RATE = 0.4
/** The first ejection, and the limit to which repeated ones double. The limit is Envoy's `max_ejection_time`. */
const BASE_EJECTION_MS = 10_000
const MAX_EJECTION_MS = 300_000
/** The different items that must fail in a row before the pool is failing, and the same if it has never finished one. */
const MIN_STREAK = 5
const MIN_UNPROVEN_STREAK = 3
/** A streak is forgotten after this long without a failure or a waiting item. */
const STREAK_MEMORY_MS = 300_000

class WorkerRecord {
  readonly outcomes = new OutcomeWindow(WINDOW)
  /** Ejections since its last success. */
  ejections = 0
  ejectedUntil = Number.NEGATIVE_INFINITY
}

/**
 * Outlier detector, after Envoy's. An ejected worker gets no items for a while. It then stays on probation: its next
 * failure ejects it for twice as long, and its next success clears its record. Times are monotonic ms.
 *
 * A pool is *failing* from when several different items have failed in a row on most of its usable workers, until an item
 * that began later succeeds, or far outlasts the failures. Its owner then holds the items back, and sends only those that `nextProbe` picks.
 *
 * Invariants:
 * - A worker is ejected only while another one is not. Until the others have shown a success, at most half of the pool
 *   is ejected, because the items may be at fault.
 * - While the pool is failing, no worker is blamed. Ejection then only makes the probes visit every worker in turn.
 */
export class OutlierDetector<Worker> {
  /** Empty unless some worker has failed recently, so that a healthy pool costs nothing. */
  readonly #records = new Map<Worker, WorkerRecord>()
  /** The records that hold a failure. */
  readonly #failing = new Set<WorkerRecord>()
  /** The workers that have finished an item. */
  readonly #proven = new Set<Worker>()
  #streak: FailureStreak<Worker> | undefined
  /** A long probe may also be a call that hangs, so it ends only one streak between two successes. */
  #trustsLongProbe = true

  isFailing(now: number): boolean {
    const streak = this.#streak
    return streak?.failingSince !== undefined && now - streak.activeAt < STREAK_MEMORY_MS
  }

  /** Whether an item has failed since the pool's last success. */
  get hasStreak(): boolean {
    return this.#streak !== undefined
  }

  /**
   * The least delay in ms before an item's last retry. With few items and quick retries, the first items of an outage would
   * otherwise be lost before enough others have failed to show it.
   */
  get lastRetryDelay(): number {
    const streak = this.#streak
    return streak !== undefined && streak.failingSince === undefined && streak.items.size > 1 ? EVIDENCE_MS : 0
  }

  /** For how many ms the pool has been failing, or 0. */
  failingFor(now: number): number {
    return this.isFailing(now) ? now - this.#streak!.failingSince! : 0
  }

  /** Whether the worker has finished an item, and is not on probation. */
  isProven(worker: Worker): boolean {
    return this.#proven.has(worker) && !this.#records.get(worker)?.ejections
  }

  /** Whether the worker has failed items recently, and is not proven. */
  isSuspect(worker: Worker): boolean {
    const hasFailed = Boolean(this.#records.get(worker)?.outcomes.failures || this.#streak?.workers.has(worker))
    return hasFailed && !this.isProven(worker)
  }

  isEjected(worker: Worker, now: number): boolean {
    if (this.isFailing(now)) return this.#streak!.probed.has(worker)
    return this.#records.size > 0 && now < (this.#records.get(worker)?.ejectedUntil ?? now)
  }

  succeeded(worker: Worker, now: number): void {
    if (this.#records.size === 0 || this.isEjected(worker, now)) return
    const record = this.#recordOf(worker)
    if (record.ejections > 0) record.outcomes.clear()
    record.ejections = 0
    record.outcomes.add(false)
    if (record.outcomes.failures === 0) this.#recovered(record)
  }

  /** Returns the length of the ejection in ms if this failure ejects the worker. `pool` includes the worker. */
  failed(worker: Worker, now: number, pool: () => Iterable<Worker>): number | undefined {
    if (this.isFailing(now) || this.isEjected(worker, now)) return undefined
    const record = this.#recordOf(worker)
    record.outcomes.add(true)
    this.#failing.add(record)
    if (record.outcomes.failures < MIN_FAILURES || !this.#isOutlier(worker, record, [...pool()], now)) return undefined
    const duration = backoff(BASE_EJECTION_MS, record.ejections++, MAX_EJECTION_MS)
    record.ejectedUntil = now + duration
    return duration
  }

  /** Counts a success for the pool. A run that `began` before the pool failed says nothing about its recovery. */
  itemSucceeded(worker: Worker, began: number): void {
    this.#proven.add(worker)
    this.#trustsLongProbe = true
    if (this.#streak !== undefined && began >= (this.#streak.failingSince ?? began)) this.#streak = undefined
  }

  /** Counts a failure against the pool, after any call of `failed`. `item` is the same value in each of its attempts. */
  itemFailed(worker: Worker, item: unknown, began: number, now: number, pool: () => Iterable<Worker>): void {
    if (this.#streak === undefined || now - this.#streak.activeAt >= STREAK_MEMORY_MS)
      this.#streak = new FailureStreak()
    const streak = this.#streak
    streak.failed(began, now)
    streak.workers.add(worker)
    streak.isUnproven &&= !this.#proven.has(worker)
    if (streak.failingSince !== undefined) {
      streak.probeFailed(worker, began, now, [...pool()])
      return
    }
    if (streak.items.size < MIN_STREAK) streak.items.add(item)
    if (streak.items.size < (streak.isUnproven ? MIN_UNPROVEN_STREAK : MIN_STREAK)) return
    const usable = [...pool()].filter((one) => !this.isEjected(one, now))
    if (2 * usable.filter((one) => streak.workers.has(one)).length <= usable.length) return
    streak.failingSince = now
    this.#records.clear()
    this.#failing.clear()
  }

  /** Names the step in which the last failure arose. */
  stepFailed(name: string): void {
    this.#streak?.steps.add(name)
  }

  /** A step that has failed is stored now. The pool works, although its long items may all fail again further on. */
  stepSucceeded(name: string, began: number): void {
    if (this.#streak?.steps.has(name) && began >= (this.#streak.failingSince ?? began)) this.#streak = undefined
  }

  /** Whether the items behind keys pay for the failure of a probe that has no retry left. */
  lendRetry(now: number): boolean {
    return this.isFailing(now) && this.#streak!.lendRetry()
  }

  /** A run has ended with neither a success nor a failure: it was postponed, cancelled or lost. */
  itemEnded(began: number, now: number): void {
    if (this.#streak?.probeEnded(began, now) === true) this.#streak = undefined
  }

  /** A worker has given back an item without running it. If that was the probe, the next one need not wait. */
  itemReturned(began: number): void {
    this.#streak?.probeReturned(began)
  }

  /**
   * While the pool is failing, returns the item that may run now, if any. `items` lists the waiting ones, oldest first.
   * Call it several times a second.
   */
  nextProbe<T>(
    now: number,
    items: () => Iterable<T>,
    describe: (item: T) => ProbeCandidate,
    pool: () => Iterable<Worker>
  ): T | undefined {
    if (!this.isFailing(now)) return undefined
    if (!this.#trustsLongProbe || !this.#streak!.isOutlived(now))
      return this.#streak!.nextProbe(now, items, describe, pool)
    this.#trustsLongProbe = false
    this.#streak = undefined
    return undefined
  }

  /** The worker has left the pool. */
  forget(worker: Worker): void {
    this.#proven.delete(worker)
    this.#streak?.workers.delete(worker)
    this.#streak?.probed.delete(worker)
    const record = this.#records.get(worker)
    if (this.#records.delete(worker)) this.#recovered(record!)
  }

  #isOutlier(worker: Worker, { outcomes }: WorkerRecord, pool: readonly Worker[], now: number): boolean {
    const others = pool.filter((other) => other !== worker && !this.isEjected(other, now))
    if (others.length === 0) return false
    let [calls, failures] = [0, 0]
    for (const other of others) {
      const record = this.#records.get(other)
      // A worker on probation is no measure of health.
      if (record === undefined || record.ejections > 0) continue
      calls += record.outcomes.calls
      failures += record.outcomes.failures
    }
    if (calls === failures && 2 * others.length < pool.length) return false
    return outcomes.failures / outcomes.calls - (calls === 0 ? 0 : failures / calls) >= MIN_EXCESS_RATE
  }

  #recordOf(worker: Worker): WorkerRecord {
    let record = this.#records.get(worker)
    if (record === undefined) this.#records.set(worker, (record = new WorkerRecord()))
    return record
  }

  #recovered(record: WorkerRecord): void {
    if (this.#failing.delete(record) && this.#failing.size === 0) this.#records.clear()
  }
}
