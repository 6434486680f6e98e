/**
 * Checks the limits against what the handlers have done.
 *
 * Concurrency. The busy runs never exceed a limit, apart from cancelled runs and *stale* runs. A run is stale only if:
 * - its worker has been cut off for a lease, less one interval of its reports,
 * - it started before the end of the cut, or from a message that the cut had delayed, and
 * - no step that it has ended since the cut began has resolved. It therefore finishes one step at most.
 * The stale runs that are busy before the cut ends keep the limit among themselves. Each cut-off worker can thus
 * add as many runs as the limit allows. With the delayed messages, it can add as many as it has slots.
 *
 * Rates. The leader counts a start or an estimate before the handler sees it: up to `TRANSIT_MS` before, or that long
 * before a fault that has delayed it. So in a calm mesh no period of `per - TRANSIT_MS` has more than `rate`. A call
 * counts its estimate while it runs, what it has used once that is stored, and the smaller amount in between.
 *
 * Budgets. No step uses more than its estimate, so the calls of a family never exceed its budget. A family whose
 * estimates fit its budget fails only if a fault has made it repeat a call. The scenario `spending` has the other cases.
 */

import type { JobRecord } from '../../../../src/index.ts'
import { DEFAULT_CONDITIONS } from '../../../../src/testing/medium.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import { LEASE_MS } from './cluster.ts'
import type { Fault, History, Run, Work } from './history.ts'
import { estimateOf, type JobPlan, type Limit, type Tenant } from './plan.ts'
import { SLOTS } from './worker.ts'

/** A commit and a message, each at the highest latency. */
const TRANSIT_MS = 80
/** A worker renews its leases at least this often. */
const RENEWAL_MS = LEASE_MS / 3
/** The time after a repair in which stalled connections deliver their messages. */
export const RETRANSMISSION_MS = DEFAULT_CONDITIONS.retransmission + TRANSIT_MS
/** The time after a repair in which the workers find the leader and repeat their calls. */
export const RECOVERY_MS = 1_000

/** A start, or a call of a step. The leader has counted it between `earliest` and `at`. */
interface Charge {
  readonly run: Run
  readonly earliest: number
  readonly at: number
  /** What it counts at least, at any time from `from` to `to`. */
  amount(from: number, to: number): number
}

export class Checker {
  readonly #sim: SimulationRun
  readonly #history: History
  readonly #limits: readonly Limit[]

  constructor(sim: SimulationRun, history: History, limits: readonly Limit[]) {
    this.#sim = sim
    this.#history = history
    this.#limits = limits
  }

  /** `records` has every job, and `roots` the plans of those without a parent. */
  check(records: readonly JobRecord[], roots: readonly JobPlan[]): void {
    const cancelled = new Set(records.filter(({ state }) => state === 'cancelled').map(({ id }) => id))
    const work = this.#history.work.filter(({ run }) => !cancelled.has(run.root))
    for (const limit of this.#limits) {
      if (limit.options.concurrency !== undefined) this.#checkConcurrency(limit, work)
      else this.#checkRate(limit, limit.selector.resource === undefined ? this.#starts() : this.#estimates(limit))
    }
    for (const root of roots) this.#checkOutcome(root, records)
  }

  /** The most runs of the tenants that were busy at once, since this time. */
  peak(since: number, tenants: readonly Tenant[]): number {
    const work = this.#history.work.filter(({ from, run }) => from >= since && tenants.includes(run.job.tenant))
    return Math.max(0, ...work.map(({ from }) => busyAt(work, from).length))
  }

  /** Splits the items that a limit applies to into the groups that each have the limit for themselves. */
  #groups<Item extends { run: Run }>({ selector }: Limit, items: readonly Item[]): Item[][] {
    const { type, tenant, resource } = selector
    const hasOwnLimit = (name: string): boolean =>
      this.#limits.some(({ selector: s }) => s.tenant === name && s.type === type && s.resource === resource)
    const applies = ({ run: { job } }: Item): boolean => {
      if (type !== undefined && job.type !== type) return false
      if (tenant === '*') return job.tenant !== undefined && !hasOwnLimit(job.tenant)
      return tenant === undefined || tenant === job.tenant
    }
    return [...Map.groupBy(items.filter(applies), ({ run }) => tenant && run.job.tenant).values()]
  }

  #checkConcurrency(limit: Limit, all: readonly Work[]): void {
    const most = limit.options.concurrency!
    for (const group of this.#groups(limit, all)) {
      for (const { from: at } of group) {
        const must = (work: Work[], bound: number, invariant: string): void => {
          if (work.length > bound) this.#sim.must(false, invariant, { ...limit, at, runs: work.map(describe) })
        }
        const byCut = Map.groupBy(busyAt(group, at), (work) => this.#cutOf(work, at))
        for (const [cut, work] of byCut) {
          if (cut === undefined) must(work, most, 'the runs keep a concurrency limit')
          else
            for (const stale of Map.groupBy(work, ({ run }) => run.worker).values()) {
              const held = stale.filter(({ from }) => from < cut.to)
              must(held, most, 'a cut-off worker adds no more runs than the limit allows')
              must(stale, SLOTS, 'delayed messages add no more runs than a worker has slots')
            }
        }
      }
    }
  }

  /** The fault that has made the run stale at this time, if any. */
  #cutOf({ run, confirmedAt }: Work, at: number): Fault | undefined {
    return this.#history.faults.find(
      ({ from, to, cutOff }) =>
        cutOff.includes(run.worker) &&
        Math.min(at, to + RETRANSMISSION_MS) >= from + LEASE_MS - RENEWAL_MS &&
        run.at <= to + RETRANSMISSION_MS &&
        confirmedAt < from
    )
  }

  #starts(): Charge[] {
    const attempts = Map.groupBy(this.#history.runs, ({ job, attempt }) => `${job.path} ${attempt}`)
    return Array.from(attempts.values(), ([run]) => this.#charge(run!, run!.at, () => 1))
  }

  #estimates({ selector }: Limit): Charge[] {
    const calls = this.#history.calls.filter(({ step }) => step.resource === selector.resource)
    return calls.map(({ step: { estimate, used }, work, storedAt }) =>
      this.#charge(work.run, work.from, (from, to) =>
        storedAt < from ? used : work.to > to ? estimate : Math.min(estimate, used)
      )
    )
  }

  #charge(run: Run, at: number, amount: Charge['amount']): Charge {
    let earliest = at - TRANSIT_MS
    for (const { from, to } of this.#history.faults.toReversed())
      if (from < at && earliest < to + RECOVERY_MS) earliest = Math.min(earliest, from - TRANSIT_MS)
    return { run, earliest, at, amount }
  }

  #checkRate(limit: Limit, all: readonly Charge[]): void {
    const { rate, per } = limit.options
    for (const group of this.#groups(limit, all)) {
      for (const last of group) {
        const window = group.filter(({ earliest, at }) => at <= last.at && earliest > last.at - per!)
        // The leader has admitted the last of them in this interval.
        const from = Math.max(...window.map(({ earliest }) => earliest))
        const amounts = window.map(({ amount }) => amount(from, last.at))
        this.#sim.must(sum(amounts) <= rate!, `the ${limit.selector.resource ? 'steps' : 'starts'} keep a rate`, {
          ...limit,
          window: window.map(({ run, at }, i) => `${run.job.path}: ${amounts[i]} at ${at.toFixed(1)}`)
        })
      }
    }
  }

  #checkOutcome(plan: JobPlan, records: readonly JobRecord[]): void {
    const { path, budget } = plan
    const family = records.filter(({ id, parent }) => (parent?.id ?? id) === path)
    const calls = this.#history.calls.filter(({ work, step }) => work.run.root === path && step.resource === 'cents')
    const runs = this.#history.runs.filter(({ root }) => root === path)
    const endedAt = Math.max(...this.#history.work.filter(({ run }) => run.root === path).map(({ to }) => to))
    // A fault may also come between a grant and its call.
    const isDisturbed =
      runs.length > family.length && this.#history.faults.some(({ from }) => from <= endedAt + RECOVERY_MS)
    const isTight = budget !== undefined && (budget < estimateOf(plan) || isDisturbed)
    this.#sim.must(family.length > 0, 'an accepted job has a record', { path })
    for (const { id, state, error, tenant } of family) {
      const holds = state === 'succeeded' || (isTight && error?.code === 'ERR_BUDGET_EXCEEDED')
      this.#sim.must(holds, 'only a budget that is too small fails a job', { path, id, state, error, budget })
      this.#sim.must(tenant === plan.tenant, 'a job and its children keep their tenant', { path, id, tenant })
    }
    if (budget === undefined) return
    const spent = sum(calls.map(({ step }) => step.used))
    this.#sim.must(spent <= budget, 'a family keeps its budget', { path, budget, spent })
    const shown = family.find(({ id }) => id === path)!.totalUsage?.cents ?? 0
    const isRight = isDisturbed ? shown >= spent && shown <= budget : shown === spent
    this.#sim.must(isRight, 'totalUsage counts each call, or the estimate of a lost one', { path, shown, spent })
  }
}

function busyAt(work: readonly Work[], at: number): Work[] {
  return work.filter(({ from, to }) => from <= at && at < to)
}

function describe({ run, from, to }: Work): string {
  return `${run.job.path} on ${run.worker}, started at ${run.at.toFixed(1)}, busy ${from.toFixed(1)} to ${to.toFixed(1)}`
}

function sum(amounts: readonly number[]): number {
  return amounts.reduce((total, amount) => total + amount, 0)
}
