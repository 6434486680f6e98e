/**
 * Checks the calls that the provider has recorded:
 *
 * - No call of a job comes before the end of a `Retry-After` that the job has received.
 * - A step that has succeeded is not called again.
 * - Each job that the outage has stopped goes on within two minutes of its end.
 * - A backlog makes about one call a second during the outage, and is released gradually after it.
 * - A worker with ordinary errors gets a job at most once during the outage.
 */

import type { SimulationRun } from '../../simulation-run.ts'
import type { Plan } from './plan.ts'
import type { Call, Provider } from './provider.ts'

export const RESUME_MS = 120_000
/** The delays are stored in whole ms, and are measured by the clocks of several nodes. */
const CLOCK_ERROR_MS = 5
/** How long a leader may take to notice an outage, besides the time of the calls that it has already dispatched. */
const NOTICE_MS = 15_000
const WINDOW_MS = 30_000
/** One call a second, and the first probes, which come sooner. */
const MAX_CALLS_IN_WINDOW = 40
/** The most jobs that may go on within `RELEASE_MS` of the first answer after the outage. */
const MAX_RELEASED = 30
const RELEASE_MS = 250

export class Checker {
  readonly #sim: SimulationRun
  readonly #plan: Plan
  readonly #provider: Provider
  /** The periods in which a leader was being replaced. A new leader has to notice the outage again. */
  readonly #elections: [from: number, to: number][] = []

  constructor(sim: SimulationRun, plan: Plan, provider: Provider) {
    this.#sim = sim
    this.#plan = plan
    this.#provider = provider
  }

  leaderChanged(from: number, to: number): void {
    this.#elections.push([from, to])
  }

  check(): void {
    for (const calls of Map.groupBy(this.#provider.calls, ({ job }) => job).values()) {
      this.#checkRepeats(calls)
      this.#checkResumption(calls)
      this.#checkBrokenWorker(calls)
    }
    this.#checkRate()
    this.#checkRelease()
  }

  #must(holds: boolean, invariant: string, details: Record<string, unknown>): void {
    const { downAt, upAt } = this.#provider
    this.#sim.must(holds, invariant, { ...details, downAt, upAt, plan: JSON.stringify(this.#plan) })
  }

  #checkRepeats(calls: readonly Call[]): void {
    let notBefore = 0
    const answered = new Set<number | undefined>()
    for (const call of calls) {
      this.#must(call.beganAt >= notBefore - CLOCK_ERROR_MS, 'no call comes before its Retry-After', {
        call,
        notBefore
      })
      this.#must(call.step === undefined || !answered.has(call.step), 'no stored step runs twice', { call })
      notBefore = Math.max(notBefore, call.notBefore)
      if (call.outcome === 'answer') answered.add(call.step)
    }
  }

  #checkResumption(calls: readonly Call[]): void {
    const { upAt } = this.#provider
    const last = calls.findLast((call) => !call.isBroken && call.beganAt < upAt)
    if (last?.outcome === 'answer' || calls[0]!.beganAt >= upAt) return
    const next = calls.find((call) => !call.isBroken && call.beganAt >= upAt)
    const limit = Math.max(upAt, last?.notBefore ?? 0) + RESUME_MS
    const invariant = 'work goes on within two minutes of the end of the outage'
    this.#must(next !== undefined && next.beganAt <= limit, invariant, { last, next })
  }

  #checkBrokenWorker(calls: readonly Call[]): void {
    if (this.#plan.broken !== 'ordinary') return
    const { downAt, upAt } = this.#provider
    const times = calls.flatMap(({ isBroken, beganAt }) =>
      isBroken && beganAt >= downAt && beganAt < upAt ? beganAt : []
    )
    this.#must(times.length <= 1, 'a broken worker costs a job at most one retry', { job: calls[0]!.job, times })
  }

  #checkRate(): void {
    const times = this.#provider.calls.map(({ beganAt }) => beganAt)
    for (const [index, from] of times.entries()) {
      const to = times[index + MAX_CALLS_IN_WINDOW]
      if (to === undefined || to - from >= WINDOW_MS || to >= this.#provider.upAt) continue
      this.#must(!this.#isHeld(from, to), 'a backlog makes about one call a second', { from, to })
    }
  }

  #checkRelease(): void {
    const { calls, upAt } = this.#provider
    const first = calls.find(({ outcome, beganAt }) => outcome === 'answer' && beganAt >= upAt)
    if (first === undefined || !this.#isHeld(upAt, first.endedAt + RELEASE_MS)) return
    const released = calls.filter(({ beganAt }) => beganAt >= upAt && beganAt < first.endedAt + RELEASE_MS)
    const { size } = new Set(released.map(({ job }) => job))
    this.#must(size <= MAX_RELEASED, 'a recovered pool is released gradually', { size, first })
  }

  /** Whether the leader must have known of the outage throughout the period. */
  #isHeld(from: number, to: number): boolean {
    const { failures, slowMs } = this.#plan
    const { downAt } = this.#provider
    const noticeMs = NOTICE_MS + (failures.includes('slow') ? 3 * slowMs : 0)
    return from >= downAt + noticeMs && this.#elections.every(([start, end]) => to < start || from >= end + noticeMs)
  }
}
