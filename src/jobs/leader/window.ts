/** Sizes the set of a flow's jobs that the leader has loaded and that have not started. */

import type { FlowQueue, Urgency } from '../core/scheduler.ts'
import type { JobSend, Occupancy } from './job-send.ts'

export const MAX_JOBS = 1_024
const MIN_JOBS = 2
/** A job that starts this much later than the quickest one has waited for a slot. */
const WAIT_MS = 50
/** For this long after a late job, the pool counts as having no free slot. */
const SATURATED_MS = 1_000
/** A longer time from loading a job to hearing of its start is a wait, and not a round trip. */
const MAX_ROUND_TRIP_MS = 500
/**
 * A late job that is pinned to one worker must not fill the window while other workers are free. The minimum size
 * therefore grows by one for each such job, up to this many per other worker.
 */
const PINNED_JOBS = 8

/** Counts the urgent jobs that are loaded beside a full window. */
export class Bypass implements Occupancy {
  jobs = 0
  bytes = 0
  readonly #wake: () => void

  constructor(wake: () => void) {
    this.#wake = wake
  }

  enter(bytes: number): void {
    this.jobs++
    this.bytes += bytes
  }

  leave(bytes: number): void {
    this.jobs--
    this.bytes -= bytes
    this.#wake()
  }
}

/**
 * Adaptive prefetch window of one flow. A large window keeps the workers busy, but loaded jobs hold places under
 * limits, and a new tenant has to wait behind them. The window of a contended flow therefore follows the demand: it
 * grows with each job that starts at once, and shrinks with each job that has waited for a slot. Times are monotonic
 * ms.
 */
export class Window implements Occupancy {
  readonly queue: FlowQueue
  jobs = 0
  bytes = 0
  /** Undefined until the flow is first contended. */
  size: number | undefined
  /** The jobs that an earlier leader has started, or that wait for a worker's first report to this one. */
  held: number[] | undefined
  /** The jobs that could not be read, and when they are tried again. */
  unreadable: number[] = []
  retryAt = Number.POSITIVE_INFINITY
  /** The window waits for a page, or for a longer reach. */
  waiting = false
  /** How many probes may be loaded from its blocked lanes, and when that allowance is renewed. */
  probes = 0
  probesAt = 0
  /** All its loaded jobs need particular workers, so the others may be free. */
  isPinned = false
  /** It loads no job before this time. */
  yieldsUntil = 0
  #bypasses: Partial<Record<Urgency, Bypass>> | undefined
  #lateAt = Number.NEGATIVE_INFINITY
  #minSize = MIN_JOBS
  #roundTrip = MAX_ROUND_TRIP_MS
  readonly #wake: (window: Window) => void

  constructor(queue: FlowQueue, wake: (window: Window) => void) {
    this.queue = queue
    this.#wake = wake
  }

  enter(bytes: number): void {
    this.jobs++
    this.bytes += bytes
  }

  leave(bytes: number, startedAfter?: number): void {
    if (this.size !== undefined && startedAfter !== undefined) {
      this.#roundTrip = Math.min(this.#roundTrip, startedAfter)
      if (startedAfter > this.#roundTrip + WAIT_MS) this.size = Math.max(this.#minSize, this.size - 1)
      else if (2 * this.jobs >= this.size) this.size = Math.min(MAX_JOBS, this.size + 1)
    }
    this.jobs--
    this.bytes -= bytes
    this.#wake(this)
  }

  /** Each urgency has its own, because an early job may wait for a slot, and a kept one for a failing pool. */
  bypassFor(urgency: Urgency): Bypass {
    return ((this.#bypasses ??= {})[urgency] ??= new Bypass(() => this.#wake(this)))
  }

  /** Whether its pool seems to have free slots, so that only the size of the window holds its jobs back. */
  isGrowing(now: number): boolean {
    return now - this.#lateAt > SATURATED_MS
  }

  isLate({ since }: JobSend, now: number): boolean {
    return now - since > this.#roundTrip + 2 * WAIT_MS
  }

  /** The flow has become contended. Returns the jobs to put back. `sends` are the loaded ones, oldest first. */
  onContended(sends: readonly JobSend[]): JobSend[] {
    return sends.slice((this.size = this.#minSize = MIN_JOBS))
  }

  /** Shrinks by the jobs that have waited too long, and returns as many to put back. */
  trim(sends: readonly JobSend[], workers: number, now: number): JobSend[] {
    const late = sends.filter((send) => this.isLate(send, now))
    if (late.length > 0) this.#lateAt = now
    const pinned = late.filter(({ holder, wanted }) => (holder ?? wanted?.peer ?? wanted?.key) !== undefined).length
    this.#minSize = MIN_JOBS + Math.min(pinned, PINNED_JOBS * Math.max(0, workers - 1))
    const kept = sends.length - Math.max(0, late.length - this.#minSize)
    this.size = Math.max(this.#minSize, kept < sends.length ? Math.min(this.size!, kept) : this.size!)
    return sends.slice(kept)
  }
}
