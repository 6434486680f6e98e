/** The failures of a pool since its last success, and the probes that follow them. Part of `OutlierDetector`. */

import { BoundedMap } from '../../base/core/collections/bounded-map.ts'
import { backoff, DEFAULT_MAX_RETRIES } from '../../base/core/retry.ts'

/** The time between probes doubles to this limit, so that a few bad items in a row cost a healthy pool little. */
const FIRST_PROBE_MS = 50
const PROBE_INTERVAL_MS = 1_000
/** A probe that has run this long, and twice as long as the last failure took, no longer holds up the next one. */
const PROBE_PATIENCE_MS = 3_000
/** How long the last retries are kept for a healthy worker, if no worker of the pool has ever finished an item. */
const NEW_POOL_GRACE_MS = 150_000
/** More retries than the default give no precedence. Bad items with many retries would otherwise be the only probes. */
const MAX_RANK = DEFAULT_MAX_RETRIES
/** How long an item without retries is spared. A stream of bad items would otherwise keep it waiting for good. */
const SPARE_MS = 60_000
/** The pool stops failing if its probes have only been postponed or cancelled for this long. */
const UNJUDGED_MS = 30_000
/** The most probes that are not charged, which is about a quarter of an hour. */
const MAX_FREE_PROBES = 900
const MAX_ORIGINS = 4_096
/** Its multiples spread evenly between 0 and 1. */
const GOLDEN_RATIO = (1 + Math.sqrt(5)) / 2

/** What the choice of a probe needs to know about a waiting item. */
export interface ProbeCandidate {
  readonly retriesLeft: number
  /** The item must not overtake older ones. */
  readonly isOrdered: boolean
  /** The longest delay that the item accepts before a retry, in ms. It is 0 for an item that has not failed. */
  readonly maxRetryDelay: number
  /** The item has never run. */
  readonly isNew?: boolean
  /** Its runs that cost no retry. An item that keeps postponing itself says nothing about the pool. */
  readonly freeRuns?: number
  /** Items of different origins are served round robin, so that the bad items of one cannot hide the good items of another. */
  readonly origin?: string
  /** The items that wait behind its key. They cannot be probes, so they lend it their retries. */
  followers?(): number
  /** Called if the item is picked, and a failure must not be charged. */
  exempt?(): void
}

/** Times are monotonic ms. */
export class FailureStreak<Worker> {
  /** The different items that have failed, until the pool counts as failing. */
  readonly items = new Set<unknown>()
  readonly workers = new Set<Worker>()
  /** The workers that have failed a probe since every worker last had one. */
  readonly probed = new Set<Worker>()
  /** None of `workers` has ever finished an item. */
  isUnproven = true
  /** When the pool began to count as failing. */
  failingSince: number | undefined
  /** When an item last failed or waited. */
  activeAt = 0
  #probes = 0
  #probeBeganAt = Number.NEGATIVE_INFINITY
  #nextProbeAt = 0
  #patience = PROBE_PATIENCE_MS
  #freeProbes = 0
  /** The number of the last probe of each origin. */
  readonly #lastProbes = new BoundedMap<string, number>(MAX_ORIGINS)
  #failedAt = 0
  #slowestFailure = 0
  /** When the first of the probes began that have not ended. */
  #runningSince = Number.POSITIVE_INFINITY

  failed(began: number, now: number): void {
    this.activeAt = this.#failedAt = now
    this.#slowestFailure = Math.max(this.#slowestFailure, now - began)
  }

  /** Whether a probe has run far longer than any failure took. Long items show a recovery in no other way. */
  isOutlived(now: number): boolean {
    return now - this.#runningSince >= Math.max(PROBE_PATIENCE_MS, 2 * this.#slowestFailure)
  }

  /** Records a failure while the pool is failing. */
  probeFailed(worker: Worker, began: number, now: number, pool: readonly Worker[]): void {
    if (began < this.#probeBeganAt) return
    this.probed.add(worker)
    if (pool.every((one) => this.probed.has(one))) this.probed.clear()
    this.#patience = Math.max(PROBE_PATIENCE_MS, 2 * (now - began))
    this.probeEnded(began, now)
  }

  /** A probe has ended without a success. Returns whether no probe has failed for long. */
  probeEnded(began: number, now: number): boolean {
    if (this.failingSince === undefined || began < this.failingSince) return false
    this.#runningSince = Number.POSITIVE_INFINITY
    if (began >= this.#probeBeganAt)
      this.#nextProbeAt = this.#probeBeganAt + backoff(FIRST_PROBE_MS, this.#probes - 1, PROBE_INTERVAL_MS)
    return now - this.#failedAt >= UNJUDGED_MS + this.#slowestFailure
  }

  probeReturned(began: number): void {
    if (began < this.#probeBeganAt) return
    this.#nextProbeAt = 0
    this.#runningSince = Number.POSITIVE_INFINITY
  }

  /** Picks the item with the most retries left. Among equals, origins are served round robin, and then the oldest, the newest and one between. */
  nextProbe<T>(
    now: number,
    items: () => Iterable<T>,
    describe: (item: T) => ProbeCandidate,
    pool: () => Iterable<Worker>
  ): T | undefined {
    this.activeAt = now
    if (now < this.#nextProbeAt) return undefined
    const failingFor = now - this.failingSince!
    const keepsLastRetries =
      this.isUnproven && failingFor < NEW_POOL_GRACE_MS && [...pool()].every((one) => this.workers.has(one))
    let best: { item: T; candidate: ProbeCandidate }[] = []
    let [bestRank, bestProbe, lentRetries] = [Number.NEGATIVE_INFINITY, 0, 0]
    for (const item of items()) {
      const candidate = describe(item)
      const { retriesLeft, isOrdered, maxRetryDelay, origin = '' } = candidate
      if (retriesLeft === 0 && keepsLastRetries && failingFor < maxRetryDelay) continue
      if (retriesLeft === 0) lentRetries += MAX_RANK * (candidate.followers?.() ?? 0)
      const rank = rankOf(candidate, failingFor)
      if (rank < bestRank || (rank === bestRank && isOrdered)) continue
      const lastProbe = this.#lastProbes.get(origin) ?? 0
      if (rank > bestRank || lastProbe < bestProbe) [best, bestRank, bestProbe] = [[], rank, lastProbe]
      if (lastProbe === bestProbe) best.push({ item, candidate })
    }
    if (best.length === 0) return undefined
    const position = [0, 1, (this.#probes * GOLDEN_RATIO) % 1][this.#probes % 3]!
    const { item, candidate } = best[Math.round(position * (best.length - 1))]!
    if (candidate.retriesLeft === 0 && this.#freeProbes < Math.min(lentRetries, MAX_FREE_PROBES)) {
      this.#freeProbes++
      candidate.exempt?.()
    }
    this.#lastProbes.touch(candidate.origin ?? '', ++this.#probes)
    this.#runningSince = Math.min(this.#runningSince, now)
    this.#probeBeganAt = now
    this.#nextProbeAt = now + this.#patience
    return item
  }
}

function rankOf({ retriesLeft, isNew = false, freeRuns = 0 }: ProbeCandidate, failingFor: number): number {
  if (isNew && (retriesLeft > 0 || failingFor >= SPARE_MS)) return MAX_RANK
  const rank = Math.min(retriesLeft, MAX_RANK)
  return rank - freeRuns
}
