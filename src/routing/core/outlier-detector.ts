/** The judge of workers and pools: finds the workers that fail far more often than others, and pools that fail as a whole. */

import { backoff } from '../../base/core/retry.ts'
import { EVIDENCE_MS, type FailureStreak, type ProbeCandidate } from './failure-streak.ts'
import { OutcomeWindow } from './outcome-window.ts'
import { ALL_TENANTS, TenantStreaks } from './tenant-streaks.ts'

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

/**
 * Whose failures an item shares. A job that resumes after a wait goes on with other steps than a new job or a retry,
 * and often with another provider, so such runs are judged apart.
 */
export interface Party {
  readonly tenant?: string | undefined
  readonly isResumed?: boolean | undefined
  /** In a failure: how long the step took that has thrown. */
  readonly failedStepMs?: number | undefined
}

export const NO_TENANT: Party = {}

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
 * A `Party` is *failing* from when several of its items have failed in a row on most of the usable workers, until one that
 * began later succeeds, or far outlasts the failures. The owner then holds its items back, and sends only those that
 * `nextProbe` picks. In a pool without tenants, that is the whole pool.
 *
 * Invariants:
 * - A worker is ejected only while another one is not. Until the others have shown a success, at most half of the pool
 *   is ejected, because the items may be at fault.
 * - No worker is blamed for a failing party. While no party succeeds, ejection makes the probes visit every worker in turn.
 */
export class OutlierDetector<Worker> {
  /** Empty unless some worker has failed recently, so that a healthy pool costs nothing. */
  readonly #records = new Map<Worker, WorkerRecord>()
  /** The records that hold a failure. */
  readonly #failing = new Set<WorkerRecord>()
  /** The workers that have finished an item. */
  readonly #proven = new Set<Worker>()
  readonly #new = new TenantStreaks<Worker>()
  readonly #resumed = new TenantStreaks<Worker>()
  /** The streak of the latest failure, unless an item has succeeded since. */
  #latest: FailureStreak<Worker> | undefined
  /** The latest start among the runs that have succeeded since the first failure. */
  #succeededFrom = Number.NEGATIVE_INFINITY
  /** A long probe may also be a call that hangs, so it ends only one streak between two successes. */
  #trustsLongProbe = true

  /** Whether the party's items have to be held. */
  isFailing(now: number, party: Party = NO_TENANT): boolean {
    return this.#holding(party, now) !== undefined
  }

  /** Whether they are held together with those of other tenants. They then wait as the party `ALL_TENANTS`. */
  isWidelyHeld(now: number, party: Party): boolean {
    return this.#streaksOf(party).isWidelyHeld(party.tenant ?? '', now)
  }

  /** Whether the party has failed since its own last success. */
  hasFailed(now: number, party: Party): boolean {
    return this.#streaksOf(party).own(party.tenant ?? '', now) !== undefined
  }

  /** Whether an item has failed since the pool's last success. */
  get hasStreak(): boolean {
    return this.#latest?.hasEnded === false
  }

  /** False if no party has a streak, which is cheap to ask. */
  get hasFailures(): boolean {
    return !this.#new.isEmpty || !this.#resumed.isEmpty
  }

  /**
   * The least delay in ms before an item's last retry. With few items and quick retries, the first items of an outage would
   * otherwise be lost before enough others have failed to show it.
   */
  lastRetryDelay(now: number, party: Party = NO_TENANT): number {
    const isDoubtful = !this.isFailing(now, party) && this.#open(party, now).some(({ items }) => items.size > 1)
    return isDoubtful ? EVIDENCE_MS : 0
  }

  /** For how many ms the party's items have been failing, or 0. */
  failingFor(now: number, party: Party = NO_TENANT): number {
    return now - (this.#holding(party, now)?.failingSince ?? now)
  }

  /** Whether the worker has finished an item, and is not on probation. */
  isProven(worker: Worker): boolean {
    return this.#proven.has(worker) && !this.#records.get(worker)?.ejections
  }

  /** Whether the worker has failed items recently, and is not proven. */
  isSuspect(worker: Worker): boolean {
    const hasFailed = Boolean(
      this.#records.get(worker)?.outcomes.failures || (this.hasStreak && this.#latest!.workers.has(worker))
    )
    return hasFailed && !this.isProven(worker)
  }

  isEjected(worker: Worker, now: number): boolean {
    return this.#outage(now)?.probed.has(worker) ?? this.#isBlamed(worker, now)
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
  failed(worker: Worker, now: number, pool: () => Iterable<Worker>, party: Party = NO_TENANT): number | undefined {
    if (this.isFailing(now, party) || this.#outage(now) !== undefined || this.isEjected(worker, now)) return undefined
    // A tenant that fails on most workers says nothing about this one, even before it has failed often enough to be held.
    if (
      party.tenant &&
      this.#streaksOf(party)
        .own(party.tenant, now)
        ?.coversMost([...pool()])
    )
      return undefined
    const record = this.#recordOf(worker)
    record.outcomes.add(true)
    this.#failing.add(record)
    if (record.outcomes.failures < MIN_FAILURES || !this.#isOutlier(worker, record, [...pool()], now)) return undefined
    const duration = backoff(BASE_EJECTION_MS, record.ejections++, MAX_EJECTION_MS)
    record.ejectedUntil = now + duration
    return duration
  }

  /** Counts a success for the party and its pool. */
  itemSucceeded(worker: Worker, began: number, party: Party = NO_TENANT): void {
    this.#proven.add(worker)
    this.#trustsLongProbe = true
    if (!this.hasFailures) return
    this.#succeededFrom = Math.max(this.#succeededFrom, began)
    if (began >= (this.#latest?.failingSince ?? began)) this.#latest = undefined
    for (const streak of this.#open(party, began)) streak.succeeded(began)
    for (const streaks of [this.#new, this.#resumed]) streaks.sweep(party.tenant ?? '', began)
  }

  /** Counts a failure against the party, after any call of `failed`. `item` is the same value in each of its attempts. */
  itemFailed(
    worker: Worker,
    item: unknown,
    began: number,
    now: number,
    pool: () => Iterable<Worker>,
    party: Party = NO_TENANT
  ): void {
    const { tenant = '', failedStepMs: callMs = tenant === '' ? 0 : now - began } = party
    const streaks = this.#streaksOf(party)
    const usable = (): Worker[] => [...pool()].filter((one) => !this.#isBlamed(one, now))
    const beginsToFail = streaks.failed(
      tenant,
      item,
      { worker, began, callMs, isProven: this.#proven.has(worker), pool, usable },
      now
    )
    this.#latest = streaks.holding(tenant, now) ?? streaks.of(tenant, now)[0]
    if (!beginsToFail) return
    this.#records.clear()
    this.#failing.clear()
  }

  /** Names the step in which the last failure arose. `repeats` if that step retries by itself. */
  stepFailed(name: string, now: number, party: Party, repeats = false): void {
    for (const streak of this.#open(party, now)) streak.steps.add(name)
    if (repeats) this.#holding(party, now)?.callRepeats(now)
  }

  /** A step that has failed is stored now. The pool works, although its long items may all fail again further on. */
  stepSucceeded(name: string, began: number, now: number, party: Party): void {
    for (const streak of this.#open(party, now)) if (streak.steps.has(name)) streak.succeeded(began)
  }

  /** Whether the items behind keys pay for the failure of a probe that has no retry left. */
  lendRetry(now: number, party: Party = NO_TENANT): boolean {
    return this.#holding(party, now)?.lendRetry() === true
  }

  /** A run has ended with neither a success nor a failure: it was postponed, cancelled or lost. */
  itemEnded(began: number, now: number, party: Party = NO_TENANT): void {
    const streak = this.#holding(party, now)
    if (streak?.probeEnded(began, now)) streak.hasEnded = true
  }

  /** A worker has given back an item without running it. If that was the probe, the next one need not wait. */
  itemReturned(began: number): void {
    this.#latest?.probeReturned(began)
  }

  /**
   * While the party is failing, returns the item that may run now, if any. `items` lists the waiting ones, oldest first.
   * Call it several times a second.
   */
  nextProbe<T>(
    now: number,
    items: () => Iterable<T>,
    describe: (item: T) => ProbeCandidate,
    pool: () => Iterable<Worker>,
    party: Party = NO_TENANT
  ): T | undefined {
    const streak = this.#holding(party, now)
    if (streak === undefined) return undefined
    // Among all tenants, a tenant is an origin.
    const byTenant = (item: T): ProbeCandidate => {
      const candidate = describe(item)
      const hasFailed = this.hasFailed(now, { ...party, tenant: candidate.origin })
      return { ...candidate, isPromising: !hasFailed }
    }
    if (!this.#trustsLongProbe || !streak.isOutlived(now))
      return streak.nextProbe(now, items, party.tenant === ALL_TENANTS ? byTenant : describe, pool)
    this.#trustsLongProbe = false
    streak.hasEnded = true
    return undefined
  }

  /** The worker has left the pool. */
  forget(worker: Worker): void {
    this.#proven.delete(worker)
    this.#new.forget(worker)
    this.#resumed.forget(worker)
    this.pardon(worker)
  }

  /** Forgets the worker's failures, and ends its ejection. */
  pardon(worker: Worker): void {
    const record = this.#records.get(worker)
    if (this.#records.delete(worker)) this.#recovered(record!)
  }

  #streaksOf({ isResumed }: Party): TenantStreaks<Worker> {
    return isResumed ? this.#resumed : this.#new
  }

  #holding(party: Party, now: number): FailureStreak<Worker> | undefined {
    const streaks = this.#streaksOf(party)
    return streaks.isEmpty ? undefined : streaks.holding(party.tenant ?? '', now)
  }

  #open(party: Party, now: number): FailureStreak<Worker>[] {
    return this.#streaksOf(party).of(party.tenant ?? '', now)
  }

  /** The latest streak, if it is failing and no party has succeeded since. It then stands for the whole pool. */
  #outage(now: number): FailureStreak<Worker> | undefined {
    const streak = this.#latest
    return streak?.isFailing(now) && this.#succeededFrom < streak.failingSince! ? streak : undefined
  }

  #isBlamed(worker: Worker, now: number): boolean {
    return this.#records.size > 0 && now < (this.#records.get(worker)?.ejectedUntil ?? now)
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
