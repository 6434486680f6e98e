/** Tracks which workers of a queue group fail, and chooses the workers for a retry. */

import { backoff, RETRY_BASE, RETRY_MAX } from '../../../base/core/retry.ts'
import { STALL_LIMIT_MS } from '../../../delivery/core/failure-policy.ts'
import { OutlierDetector } from '../../../routing/core/outlier-detector.ts'

/** A member's identity for the purpose of failures. It outlasts a subscription that is closed and opened again. */
export interface Worker {
  readonly peer: string
  readonly worker: string
}

export interface RetryChoice<T> {
  /** The members that may take the job now. */
  readonly members: readonly T[]
  /** When the choice must be made again. */
  readonly until: number
}

const NEVER = Number.POSITIVE_INFINITY

/**
 * Failure history of the workers of one group. A worker is *ejected* if it fails far more often than its peers. It is
 * *distrusted* from when another worker finishes a job that it failed, until its own next success.
 */
export class QueueHealth {
  readonly #outliers = new OutlierDetector<string>()
  readonly #distrusted = new Set<string>()
  readonly #present = new Set<string>()
  /** When each departed worker left. */
  readonly #departed = new Map<string, number>()
  /** How long the first retry waits for a busy worker, in ms. */
  readonly #retryWait: number

  constructor(retryWait: number) {
    this.#retryWait = retryWait
  }

  /** Returns the peer's lowest free identity, so that a loop which subscribes again after an error keeps its history. */
  join(peer: string): string {
    let slot = 0
    while (this.#present.has(`${peer} ${slot}`)) slot++
    const worker = `${peer} ${slot}`
    this.#present.add(worker)
    this.#departed.delete(worker)
    return worker
  }

  leave(worker: string, now: number): void {
    for (const [departed, leftAt] of this.#departed) {
      if (now - leftAt < STALL_LIMIT_MS) break
      this.#departed.delete(departed)
      this.#distrusted.delete(departed)
      this.#outliers.forget(departed)
    }
    this.#present.delete(worker)
    this.#departed.set(worker, now)
  }

  isEjected({ worker }: Worker, now: number): boolean {
    return this.#outliers.isEjected(worker, now)
  }

  isDistrusted({ worker }: Worker): boolean {
    return this.#distrusted.has(worker)
  }

  /** `failedOn` lists the workers that failed the same job. Returns whether the worker has regained trust. */
  succeeded({ worker }: Worker, failedOn: readonly string[] | undefined, now: number): boolean {
    this.#outliers.succeeded(worker, now)
    for (const other of failedOn ?? []) {
      if (other !== worker && (this.#present.has(other) || this.#departed.has(other))) this.#distrusted.add(other)
    }
    return this.#distrusted.delete(worker)
  }

  /** Returns the length of the ejection in ms, if this failure causes one. */
  failed({ worker }: Worker, now: number, peers: readonly Worker[]): number | undefined {
    return this.#outliers.failed(worker, now, () => new Set([worker, ...peers.map((peer) => peer.worker)]))
  }

  /**
   * Chooses among `members` for a job that last failed at `failedAt`. The job waits for a worker that has not failed
   * it, even a busy one. Each wait is bounded, and doubles with every failure of the job.
   */
  chooseForRetry<T extends Worker>(
    members: T[],
    failedOn: readonly string[],
    failedAt: number,
    now: number
  ): RetryChoice<T> {
    const after = (base: number, max?: number): number => failedAt + backoff(base, failedOn.length - 1, max)
    const usable = preferring(members, (one) => !this.isEjected(one, now) || !this.isDistrusted(one))
    const untried = usable.filter(({ worker }) => !failedOn.includes(worker))
    if (untried.length > 0) {
      const until = after(this.#retryWait)
      if (now >= until) return { members: usable, until: NEVER }
      const admitted = preferring(untried, (one) => !this.isEjected(one, now))
      const isOnOtherHost = ({ peer }: Worker): boolean => !failedOn.some((worker) => worker.startsWith(`${peer} `))
      return { members: preferring(admitted, isOnOtherHost), until }
    }
    const trusted = preferring(usable, (one) => !this.isDistrusted(one))
    // If only distrusted workers are left, the one that did their jobs may be restarting.
    const until = trusted.some((one) => this.isDistrusted(one)) ? after(STALL_LIMIT_MS) : after(RETRY_BASE, RETRY_MAX)
    return now < until ? { members: [], until } : { members: trusted, until: NEVER }
  }
}

/** The items that pass the test, or all items if none does. */
export function preferring<T>(items: T[], test: (item: T) => boolean): T[] {
  const passed = items.filter(test)
  return passed.length > 0 ? passed : items
}
