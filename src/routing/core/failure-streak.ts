/** The failures of a tenant or pool since its last success, and the probes that follow them. Part of `OutlierDetector`. */

import { BoundedMap, BoundedSet } from '../../base/core/collections/bounded-map.ts'
import { backoff, DEFAULT_MAX_RETRIES } from '../../base/core/retry.ts'

/** How often the owner of a failing pool asks for a probe. The time between probes doubles from this to the interval. */
export const PROBE_POLL_MS = 50
/** A pool that fails for a shorter time has met a few bad items in a row, and is not reported. */
export const PROBE_INTERVAL_MS = 1_000
/** How long a pool may take to show an outage or its end. A last retry and a slow probe each get this long. */
export const EVIDENCE_MS = 3_000
/** How long the last retries are kept for a healthy worker, if no worker of the pool has ever finished an item. */
const NEW_POOL_GRACE_MS = 150_000
/** How long a new item without retries is spared. A stream of bad items would otherwise keep it waiting for good. */
const SPARE_MS = 60_000
/** The pool stops failing if its probes have only been postponed or cancelled for this long. */
const UNJUDGED_MS = 30_000
/** The most retries that are lent, which is about a quarter of an hour of probes. */
const MAX_LENT_RETRIES = 900
/** The different items that must fail in a row, and the same if their workers have never finished one. */
const MIN_ITEMS = 5
const MIN_UNPROVEN_ITEMS = 3
/** A streak is forgotten after this long without a failure or a waiting item. */
const MEMORY_MS = 300_000
/** The retries of running steps stand in for probes, but for no longer than this. */
const MAX_PROBE_GAP_MS = 10_000
/** Bounds the origins and the step names that a streak remembers. */
const MAX_NAMES = 4_096

/** What the choice of a probe needs to know about a waiting item. */
export interface ProbeCandidate {
  readonly runs: number
  /** It has no retry left. */
  readonly isLast: boolean
  /** Its tenant has not failed, so it goes first, and does not wait for a probe that hangs. */
  readonly isPromising?: boolean
  /** The item must not overtake older ones. */
  readonly isOrdered?: boolean
  /** How long its last retry may wait for a healthy worker, in ms. */
  readonly patience: number
  /** Items of different origins are served round robin, so that the bad items of one cannot hide the good items of another. */
  readonly origin?: string
  /** The items that wait behind its key. They cannot be probes, so they lend it their retries. */
  followers?(): number
}

export interface FailedRun<Worker> {
  readonly worker: Worker
  readonly began: number
  /** How long the failed call took, or 0 if that is unknown. */
  readonly callMs: number
  /** The worker has finished an item before. */
  readonly isProven: boolean
  pool(): Iterable<Worker>
  /** The workers that are not ejected. */
  usable(): readonly Worker[]
}

/** Times are monotonic ms. */
export class FailureStreak<Worker> {
  /** The different items that have failed, until the pool counts as failing. */
  readonly items = new Set<unknown>()
  readonly workers = new Set<Worker>()
  /** The workers that have failed a probe since every worker last had one. */
  readonly probed = new Set<Worker>()
  /** The names of the steps that have failed. */
  readonly steps = new BoundedSet<string>(MAX_NAMES)
  hasEnded = false
  /** None of `workers` has ever finished an item. */
  isUnproven = true
  /** When the pool began to count as failing. */
  failingSince: number | undefined
  /** When an item last failed or waited. */
  activeAt = 0
  #probes = 0
  #probeBeganAt = Number.NEGATIVE_INFINITY
  #nextProbeAt = 0
  /** When to look for a promising item, if the next probe is not due by then. */
  #promisingAt = Number.POSITIVE_INFINITY
  #probeWaitMs = EVIDENCE_MS
  #followers = 0
  #lentRetries = 0
  /** The number of the last probe of each origin. */
  readonly #lastProbes = new BoundedMap<string, number>(MAX_NAMES)
  #failedAt = 0
  #slowestFailure = 0
  /** When the first of the probes began that have not ended. */
  #runningSince = Number.POSITIVE_INFINITY

  /** How many different items make it a failing one. */
  get threshold(): number {
    return this.isUnproven ? MIN_UNPROVEN_ITEMS : MIN_ITEMS
  }

  isOpen(now: number): boolean {
    return !this.hasEnded && now - this.activeAt < MEMORY_MS
  }

  isFailing(now: number): boolean {
    return this.failingSince !== undefined && this.isOpen(now)
  }

  coversMost(workers: readonly Worker[]): boolean {
    return 2 * workers.filter((one) => this.workers.has(one)).length > workers.length
  }

  /** Returns true if the streak begins to count as failing. */
  failed(item: unknown, { worker, began, callMs, isProven, pool, usable }: FailedRun<Worker>, now: number): boolean {
    this.activeAt = this.#failedAt = now
    this.#slowestFailure = Math.max(this.#slowestFailure, now - began)
    // Probes that hang until their timeout must not pile up, or they would take the slots of other tenants.
    this.#probeWaitMs = Math.max(EVIDENCE_MS, 2 * callMs)
    this.workers.add(worker)
    this.isUnproven &&= !isProven
    if (this.failingSince !== undefined) {
      this.#probeFailed(worker, began, now, [...pool()])
      return false
    }
    if (this.items.size < MIN_ITEMS) this.items.add(item)
    if (this.items.size < this.threshold || !this.coversMost(usable())) return false
    this.failingSince = now
    return true
  }

  /** A run that `began` before the streak was failing says nothing about a recovery. */
  succeeded(began: number): void {
    this.hasEnded ||= began >= (this.failingSince ?? began)
  }

  /** A running step has failed and will retry by itself. That call takes the place of a probe. */
  callRepeats(now: number): void {
    const at = Math.min(now + PROBE_INTERVAL_MS, this.#probeBeganAt + MAX_PROBE_GAP_MS)
    this.#nextProbeAt = Math.max(this.#nextProbeAt, at)
  }

  /** Whether a probe has run far longer than any failure took. Long items show a recovery in no other way. */
  isOutlived(now: number): boolean {
    return now - this.#runningSince >= Math.max(EVIDENCE_MS, 2 * this.#slowestFailure)
  }

  #probeFailed(worker: Worker, began: number, now: number, pool: readonly Worker[]): void {
    if (began < this.#probeBeganAt) return
    this.probed.add(worker)
    if (pool.every((one) => this.probed.has(one))) this.probed.clear()
    this.#probeWaitMs = Math.max(EVIDENCE_MS, 2 * (now - began))
    this.probeEnded(began, now)
  }

  /** A probe has ended without a success. Returns whether no probe has failed for long. */
  probeEnded(began: number, now: number): boolean {
    if (this.failingSince === undefined || began < this.failingSince) return false
    this.#runningSince = Number.POSITIVE_INFINITY
    if (began >= this.#probeBeganAt)
      this.#nextProbeAt = this.#probeBeganAt + backoff(PROBE_POLL_MS, this.#probes - 1, PROBE_INTERVAL_MS)
    return now - this.#failedAt >= UNJUDGED_MS + this.#slowestFailure
  }

  probeReturned(began: number): void {
    if (began < this.#probeBeganAt) return
    this.#nextProbeAt = 0
    this.#runningSince = Number.POSITIVE_INFINITY
  }

  /** Takes a retry of the items that wait behind keys. Returns false if they have none left. */
  lendRetry(): boolean {
    if (this.#lentRetries >= Math.min(DEFAULT_MAX_RETRIES * this.#followers, MAX_LENT_RETRIES)) return false
    this.#lentRetries++
    return true
  }

  /** Picks the item with the fewest runs. Among equals, origins take turns, and so do their oldest and newest item. */
  nextProbe<T>(
    now: number,
    items: () => Iterable<T>,
    describe: (item: T) => ProbeCandidate,
    pool: () => Iterable<Worker>
  ): T | undefined {
    this.activeAt = now
    const isEarly = now < this.#nextProbeAt
    if (isEarly && now < this.#promisingAt) return undefined
    this.#promisingAt = now + PROBE_INTERVAL_MS
    const failingFor = now - this.failingSince!
    // The first probes follow each other quickly, and would use up the retries of an item that waits alone.
    const keepsLastRetries =
      failingFor < EVIDENCE_MS ||
      (this.isUnproven && failingFor < NEW_POOL_GRACE_MS && [...pool()].every((one) => this.workers.has(one)))
    const prefersNewest = this.#probes % 2 === 1
    let best: { item: T; origin: string; rank: number; lastProbe: number } | undefined
    let followers = 0
    for (const item of items()) {
      const candidate = describe(item)
      const { runs, isLast, isOrdered = false, isPromising = false, patience, origin = '' } = candidate
      if (isEarly && !isPromising) continue
      if (isLast && keepsLastRetries && runs > 0 && failingFor < patience) continue
      if (isLast) followers += candidate.followers?.() ?? 0
      // An item with few retries must not be the first to be given up.
      const rank =
        isLast && (runs > 0 || failingFor < SPARE_MS) ? Math.max(runs, DEFAULT_MAX_RETRIES) : runs - Number(isPromising)
      const lastProbe = this.#lastProbes.get(origin) ?? 0
      const order = best === undefined ? -1 : rank - best.rank || (isOrdered ? 1 : lastProbe - best.lastProbe)
      if (order < 0 || (order === 0 && prefersNewest)) best = { item, origin, rank, lastProbe }
    }
    if (!isEarly) this.#followers = followers
    if (best === undefined) return undefined
    this.#lastProbes.touch(best.origin, ++this.#probes)
    this.#runningSince = Math.min(this.#runningSince, now)
    this.#probeBeganAt = now
    this.#nextProbeAt = now + this.#probeWaitMs
    this.#promisingAt = now + EVIDENCE_MS
    return best.item
  }
}
