/** The failures of a pool since its last success, and the probes that follow them. Part of `OutlierDetector`. */

import { backoff } from '../../base/core/retry.ts'

/** The time between probes doubles to this limit, so that a few bad jobs in a row cost a healthy pool little. */
const FIRST_PROBE_MS = 50
const PROBE_INTERVAL_MS = 1_000
/** A probe that has run this long, and twice as long as the last failure took, no longer holds up the next one. */
const PROBE_PATIENCE_MS = 3_000
/** How long the last retries are kept for a healthy worker, if no worker of the pool has ever finished a job. */
const NEW_POOL_GRACE_MS = 150_000
/** More retries than the default give no precedence. Bad jobs with many retries would otherwise be the only probes. */
const MAX_RANK = 3

/** What the choice of a probe needs to know about a waiting job. */
export interface ProbeCandidate {
  readonly retriesLeft: number
  /** The job must not overtake older ones. */
  readonly isOrdered: boolean
  /** The longest delay that the job accepts before a retry, in ms. It is 0 for a job that has not failed. */
  readonly maxRetryDelay: number
}

/** Times are monotonic ms. */
export class FailureStreak<Worker> {
  /** The different jobs that have failed, until the pool counts as failing. */
  readonly jobs = new Set<unknown>()
  readonly workers = new Set<Worker>()
  /** The workers that have failed a probe since every worker last had one. */
  readonly probed = new Set<Worker>()
  /** None of `workers` has ever finished a job. */
  isUnproven = true
  /** When the pool began to count as failing. */
  failingSince: number | undefined
  /** When a job last failed or waited. */
  activeAt = 0
  #probes = 0
  #probeBeganAt = Number.NEGATIVE_INFINITY
  #nextProbeAt = 0
  #patience = PROBE_PATIENCE_MS

  /** Records a failure while the pool is failing. */
  probeFailed(worker: Worker, began: number, now: number, pool: readonly Worker[]): void {
    if (began < this.#probeBeganAt) return
    this.probed.add(worker)
    if (pool.every((one) => this.probed.has(one))) this.probed.clear()
    this.#patience = Math.max(PROBE_PATIENCE_MS, 2 * (now - began))
    this.#nextProbeAt = this.#probeBeganAt + backoff(FIRST_PROBE_MS, this.#probes - 1, PROBE_INTERVAL_MS)
  }

  probeReturned(began: number): void {
    if (began >= this.#probeBeganAt) this.#nextProbeAt = 0
  }

  /** Picks the job with the most retries left. Among equals it alternates between the oldest and the newest. */
  nextProbe<J>(
    now: number,
    jobs: () => Iterable<J>,
    describe: (job: J) => ProbeCandidate,
    pool: () => Iterable<Worker>
  ): J | undefined {
    this.activeAt = now
    if (now < this.#nextProbeAt) return undefined
    const failingFor = now - this.failingSince!
    const keepsLastRetries =
      this.isUnproven && failingFor < NEW_POOL_GRACE_MS && [...pool()].every((one) => this.workers.has(one))
    let best: J | undefined
    let bestRank = -1
    for (const job of jobs()) {
      const { retriesLeft, isOrdered, maxRetryDelay } = describe(job)
      if (retriesLeft === 0 && keepsLastRetries && failingFor < maxRetryDelay) continue
      const rank = Math.min(retriesLeft, MAX_RANK)
      if (rank > bestRank || (rank === bestRank && this.#probes % 2 === 1 && !isOrdered)) [best, bestRank] = [job, rank]
    }
    if (best === undefined) return undefined
    this.#probes++
    this.#probeBeganAt = now
    this.#nextProbeAt = now + this.#patience
    return best
  }
}
