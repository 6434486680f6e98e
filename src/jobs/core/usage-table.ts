/** The replicated state of what jobs have used, and of their budgets. */

import type { Amounts, Estimate } from '../../../protocols/replicated-jobs/messages.ts'
import type { Family } from './family.ts'
import { sum } from './rate-window.ts'
import { NONE, type Rows } from './rows.ts'
import { amountOf, reservedBy } from './spending/amounts.ts'

type Totals = Map<number, Map<string, number>>

/** The estimate of a call in flight. `at` is in ms since 1970. */
export interface Grant extends Estimate {
  readonly at: number
  readonly attempt: number
  /** What the call would count if it ended now, once it has reported something. */
  readonly reported?: Amounts | undefined
}

type InFlight = Record<'inFlight' | 'ending' | 'blocking', number>

/** A budget that has no room for a step. `row` is the job that has the budget. */
export interface Excess {
  readonly row: number
  readonly resource: string
  readonly budget: number
  readonly used: number
  readonly inFlight: number
  /** The calls in flight may use less than their estimates, and the step would then fit. */
  readonly mayPass: boolean
}

/** All maps go by row. Invariant: a job's total has the usage of each call that it or a descendant has ended. */
export class UsageTable {
  readonly own: Totals = new Map()
  readonly total: Totals = new Map()
  readonly budgets: Totals = new Map()
  /** The estimates of the steps in flight, by their keys. */
  readonly estimates: Map<number, Map<string, Grant>> = new Map()
  readonly #family: Family
  readonly #rows: Rows

  constructor(family: Family, rows: Rows) {
    this.#family = family
    this.#rows = rows
  }

  setBudget(row: number, amounts: Amounts): void {
    this.budgets.set(row, new Map([...(this.budgets.get(row) ?? []), ...amounts]))
  }

  hasBudget(row: number): boolean {
    return this.budgets.size > 0 && this.#lineage(row).some((at) => this.budgets.has(at))
  }

  /** The smallest budget of the job and its ancestors, or Infinity. */
  budgetFor(row: number, resource: string): number {
    return Math.min(...this.#lineage(row).map((at) => this.budgets.get(at)?.get(resource) ?? Infinity))
  }

  /**
   * Undefined if the step may run. A step waits for the calls in flight if it would fit without them. Only the user's
   * estimates fail a step. Otherwise the budget has to be exceeded already, or used up for the call of a model. With
   * `mayUseAny`, the step also waits for the resources that it has no estimate for.
   */
  excessOf(row: number, estimate: Estimate, mayUseAny: boolean): Excess | undefined {
    const lineage = this.budgets.size === 0 ? [] : this.#lineage(row)
    // Steps that hold estimates may be awaiting this one.
    const isEnclosed = estimate.isNested === true || lineage.some((at) => at !== row && this.estimates.has(at))
    let wait: Excess | undefined
    for (const at of lineage) {
      for (const [resource, budget] of this.budgets.get(at) ?? []) {
        const [stated, amount] = [amountOf(estimate.uses, resource), amountOf(reservedBy(estimate), resource)]
        const used = this.total.get(at)?.get(resource) ?? 0
        const { inFlight, ending, blocking } = this.#inFlight(
          at,
          amount > 0 || mayUseAny ? resource : '',
          estimate.key,
          isEnclosed
        )
        const excess = { row: at, resource, budget, used, inFlight, mayPass: false }
        if (sum(sum(used, inFlight), amount) <= budget) continue
        const isUsedUp = used >= budget && amount > 0 && estimate.provider !== undefined
        if (isUsedUp || sum(sum(used, stated > 0 ? blocking : 0), stated) > budget) return excess
        if (ending > 0) wait ??= { ...excess, mayPass: true }
      }
    }
    return wait
  }

  /** `ending` is the part that a step can wait for, and `blocking` what the user's estimates reserve of the rest. */
  #inFlight(root: number, resource: string, except: string, isEnclosed: boolean): InFlight {
    const totals = { inFlight: 0, ending: 0, blocking: 0 }
    for (const [row, estimates] of resource === '' ? [] : this.estimates) {
      let at = row
      while (at !== root && at !== NONE) at = this.#family.parentOf(at)
      if (at === NONE) continue
      for (const grant of estimates.values()) {
        if (grant.key === except) continue
        const amount = Math.max(amountOf(reservedBy(grant), resource), amountOf(grant.reported ?? [], resource))
        totals.inFlight = sum(totals.inFlight, amount)
        if (!isEnclosed || grant.provider !== undefined) totals.ending = sum(totals.ending, amount)
        else totals.blocking = sum(totals.blocking, amountOf(grant.uses, resource))
      }
    }
    return totals
  }

  /** Whether this very call has its estimate already. */
  isGranted(row: number, { key, nonce }: Estimate): boolean {
    return this.estimates.get(row)?.get(key)?.nonce === nonce
  }

  grant(row: number, estimate: Grant): void {
    this.estimates.set(row, (this.estimates.get(row) ?? new Map()).set(estimate.key, estimate))
  }

  hasEarlier(row: number, attempt: number): boolean {
    return (
      this.estimates
        .get(row)
        ?.values()
        .some((grant) => grant.attempt < attempt) === true
    )
  }

  /** The call is no longer in flight. */
  release(row: number, key: string): void {
    const estimates = this.estimates.get(row)
    if (estimates?.delete(key) && estimates.size === 0) this.estimates.delete(row)
  }

  /** An amount may be negative. */
  add(row: number, amounts: Amounts): void {
    if (amounts.every(([, amount]) => amount === 0)) return
    if (!this.#rows.hasOnlyId(row)) addTo(this.own, row, amounts)
    for (const at of this.#lineage(row)) if (!this.#rows.hasOnlyId(at)) addTo(this.total, at, amounts)
  }

  /** The job's steps are discarded. They still count for its ancestors. */
  clear(row: number): void {
    this.own.delete(row)
    this.total.delete(row)
  }

  /** The job, and then its ancestors. */
  #lineage(row: number): number[] {
    const rows: number[] = []
    for (let at = row; at !== NONE; at = this.#family.parentOf(at)) rows.push(at)
    return rows
  }
}

function addTo(totals: Totals, row: number, amounts: Amounts): void {
  const known = totals.get(row) ?? new Map<string, number>()
  for (const [resource, amount] of amounts) known.set(resource, sum(known.get(resource) ?? 0, amount))
  totals.set(row, known)
}
