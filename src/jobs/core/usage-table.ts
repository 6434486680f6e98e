/** The replicated state of what jobs have used, and of their budgets. */

import type { Amounts, Estimate } from '../../../protocols/replicated-jobs/messages.ts'
import type { Family } from './family.ts'
import { sum } from './rate-window.ts'
import { NONE, type Rows } from './rows.ts'

type Totals = Map<number, Map<string, number>>

/** `at` is in ms since 1970. */
type Grant = Estimate & { readonly at: number; readonly attempt: number }

/** A budget that has no room for a step. `row` is the job that has the budget. */
export interface Excess {
  readonly row: number
  readonly resource: string
  readonly budget: number
  readonly used: number
  readonly inFlight: number
}

/** All maps go by row. Invariant: a job's total has the usage of each step that it or a descendant has stored. */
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

  /** Whether an ancestor has a step in flight. */
  hasEstimateAbove(row: number): boolean {
    return this.#lineage(row).some((at) => at !== row && this.estimates.has(at))
  }

  /** Undefined if the step may run. A step without an estimate is refused only by a budget that is exceeded already. */
  excessOf(row: number, { key, uses }: Estimate): Excess | undefined {
    for (const at of this.budgets.size === 0 ? [] : this.#lineage(row)) {
      for (const [resource, budget] of this.budgets.get(at) ?? []) {
        const amount = amountOf(uses, resource)
        const used = this.total.get(at)?.get(resource) ?? 0
        const inFlight = amount === 0 ? 0 : this.#inFlight(at, resource, key)
        if (sum(sum(used, inFlight), amount) > budget) return { row: at, resource, budget, used, inFlight }
      }
    }
    return undefined
  }

  #inFlight(root: number, resource: string, except: string): number {
    let total = 0
    for (const [row, estimates] of this.estimates) {
      let at = row
      while (at !== root && at !== NONE) at = this.#family.parentOf(at)
      if (at === NONE) continue
      for (const { key, uses } of estimates.values()) if (key !== except) total = sum(total, amountOf(uses, resource))
    }
    return total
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

  /** The estimates of a lost attempt stay until a later one asks, because its worker may come back with their steps. */
  dropEarlier(row: number, attempt: number): void {
    const estimates = this.estimates.get(row)
    for (const grant of estimates?.values() ?? []) if (grant.attempt < attempt) estimates!.delete(grant.key)
    if (estimates?.size === 0) this.estimates.delete(row)
  }

  /** The step with this key is stored. */
  add(row: number, key: string, used: Amounts): void {
    const estimates = this.estimates.get(row)
    if (estimates?.delete(key) && estimates.size === 0) this.estimates.delete(row)
    if (used.every(([, amount]) => amount === 0)) return
    addTo(this.own, row, used)
    for (const at of this.#lineage(row)) if (!this.#rows.hasOnlyId(at)) addTo(this.total, at, used)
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

export function amountOf(amounts: Amounts, resource: string): number {
  return amounts.find(([name]) => name === resource)?.[1] ?? 0
}

function addTo(totals: Totals, row: number, amounts: Amounts): void {
  const known = totals.get(row) ?? new Map<string, number>()
  for (const [resource, amount] of amounts) known.set(resource, sum(known.get(resource) ?? 0, amount))
  totals.set(row, known)
}
