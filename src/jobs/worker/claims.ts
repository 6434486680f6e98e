/** Obtains the leader's permission to start exactly-once jobs, and turns that must not be repeated. */

import { afterStall } from '../../base/deadline.ts'
import type { Clock } from '../../base/ports.ts'
import type { JobRun } from './job-run.ts'

/** A handler's queue waits this long for a claim without progress. The jobs then go back, so that other messages run. */
const CLAIM_TIMEOUT_MS = 2_000
/** Claims that follow each other within this time double the number of queued jobs that are claimed in advance. */
const BURST_MS = 100
const MAX_AHEAD = 255

/**
 * A claimed job cannot move if this worker is lost, so a job is claimed only when it is about to start. A fast handler
 * claims the jobs behind it too, or it would wait for one commit per job.
 */
export class Claims {
  readonly #clock: Clock
  readonly #ask: (run: JobRun) => void
  readonly #movedAt: () => number
  /** The runs that need a claim, oldest first, each with the function that ends the wait for it. */
  readonly #unclaimed = new Map<JobRun, (() => void) | undefined>()
  #ahead = 0
  #claimedAt = Number.NEGATIVE_INFINITY

  /** `ask` reports the run to the leader. `movedAt` tells when the reports last advanced. */
  constructor(clock: Clock, ask: (run: JobRun) => void, movedAt: () => number) {
    this.#movedAt = movedAt
    this.#clock = clock
    this.#ask = ask
  }

  add(run: JobRun): void {
    run.needsClaim = true
    this.#unclaimed.set(run, undefined)
  }

  /** Resolves once the claim is granted, or the run is `cancelled`. */
  claim(run: JobRun): Promise<void> {
    if (!this.#unclaimed.has(run)) return Promise.resolve()
    const now = this.#clock.monotonic()
    const { promise, resolve } = Promise.withResolvers<void>()
    const timer = afterStall(this.#clock, CLAIM_TIMEOUT_MS, this.#movedAt, () => this.withdrawAll())
    this.#unclaimed.set(run, () => {
      timer.cancel()
      resolve()
    })
    this.#ahead = now - this.#claimedAt < BURST_MS ? Math.min(MAX_AHEAD, 2 * this.#ahead + 1) : 0
    this.#claimedAt = now
    const { type, routing } = run.message
    const behind = this.#unclaimed
      .keys()
      .filter(
        ({ agent, message }) =>
          agent === run.agent && message.type === type && message.routing?.priority === routing?.priority
      )
    for (const next of [run, ...behind.take(this.#ahead)]) {
      if (next.phase !== 'queued') continue
      next.phase = 'claiming'
      this.#ask(next)
    }
    return promise
  }

  granted(run: JobRun): void {
    run.phase = 'queued'
    run.needsClaim = false
    this.delete(run)
  }

  delete(run: JobRun): void {
    this.#unclaimed.get(run)?.()
    this.#unclaimed.delete(run)
  }

  withdrawAll(): void {
    for (const run of this.#unclaimed.keys()) {
      run.withdrawn = true
      this.delete(run)
    }
  }
}
