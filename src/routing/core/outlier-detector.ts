/** Finds the workers of a pool that fail far more often than the others. */

import { backoff } from '../../base/core/retry.ts'
import { OutcomeWindow } from './outcome-window.ts'

/** The agent on `peer` fails jobs of this type far more often than its other instances. It gets none for `duration` ms. */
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

class WorkerRecord {
  readonly outcomes = new OutcomeWindow(WINDOW)
  /** Ejections since its last success. */
  ejections = 0
  ejectedUntil = Number.NEGATIVE_INFINITY
}

/**
 * Outlier detector, after Envoy's. An ejected worker gets no jobs for a while. It then stays on probation: its next
 * failure ejects it for twice as long, and its next success clears its record. Times are monotonic ms.
 *
 * Invariant: a worker is ejected only while another one is not. Until the others have shown a success, at most half of
 * the pool is ejected, because the jobs may be at fault.
 */
export class OutlierDetector<Worker> {
  /** Empty unless some worker has failed recently, so that a healthy pool costs nothing. */
  readonly #records = new Map<Worker, WorkerRecord>()
  /** The records that hold a failure. */
  readonly #failing = new Set<WorkerRecord>()

  isEjected(worker: Worker, now: number): boolean {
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
    if (this.isEjected(worker, now)) return undefined
    const record = this.#recordOf(worker)
    record.outcomes.add(true)
    this.#failing.add(record)
    if (record.outcomes.failures < MIN_FAILURES || !this.#isOutlier(worker, record, [...pool()], now)) return undefined
    const duration = backoff(BASE_EJECTION_MS, record.ejections++, MAX_EJECTION_MS)
    record.ejectedUntil = now + duration
    return duration
  }

  /** The worker has left the pool. */
  forget(worker: Worker): void {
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
