/** Applies the commands that grant estimates and count what calls have used. */

import { LimitResult, UpdateResult } from '../../../../protocols/replicated-jobs/constants.ts'
import type {
  Amounts,
  Estimate,
  HoldSelector,
  Limit,
  ReportedUsage,
  UpdateOf
} from '../../../../protocols/replicated-jobs/messages.ts'
import { BoundedMap } from '../../../base/core/collections/bounded-map.ts'
import { MAX_RETRY_AFTER } from '../../../base/core/retry.ts'
import { keyFingerprint } from '../id-index.ts'
import type { LimitTable, Subject } from '../limit-table.ts'
import type { Rows } from '../rows.ts'
import type { Excess, Grant, UsageTable } from '../usage-table.ts'
import { amountOf, assumedFor, reservedBy } from './amounts.ts'
import type { Hold, Source } from './hold-table.ts'
import { PastReports } from './past-reports.ts'

/** The worker processes whose repeated corrections are recognised. */
const MAX_SERIES = 16_384
/** The latest takeovers whose former gateways are recognised. */
const MAX_TAKEOVERS = 16_384

export interface SpendingTable {
  readonly version: number
  readonly rows: Rows
  readonly limits: LimitTable
  readonly usage: UsageTable
  readonly undoing: ReadonlyMap<number, unknown>
  subjectOf(row: number): Subject
  isQueued(row: number): boolean
  endDelay(row: number, until: number): void
}

/**
 * Invariant, from version 4 on: each call has one figure, which is the same in usage, budgets and rates. It begins as
 * the granted estimate, and only the call's worker corrects it. Version 3 counts no usage for a call that is not stored.
 */
export class Spending {
  /** The time of the command that is being applied, in ms since 1970. */
  time = 0
  readonly reports: PastReports = new PastReports()
  /** By worker process, the number of its last correction. */
  readonly serials: BoundedMap<number, number> = new BoundedMap(MAX_SERIES)
  /** By attempt, the gateway that has last taken it over. Both are fingerprints. */
  readonly takeovers: BoundedMap<number, number> = new BoundedMap(MAX_TAKEOVERS)
  readonly #table: SpendingTable

  constructor(table: SpendingTable) {
    this.#table = table
  }

  /** The past reports for a step of this job, as far as a rate or a budget limits their resources. */
  limitedReports(row: number, stem?: string): Amounts {
    const { limits, usage } = this.#table
    const subject = this.#table.subjectOf(row)
    return this.reports
      .of(subject, stem)
      .filter(
        ([resource]) => limits.boundsOf(subject, resource).length > 0 || usage.budgetFor(row, resource) < Infinity
      )
  }

  /** The budget that has no room for the step, if any. An undo is exempt. */
  excessOf(row: number, estimate: Estimate): Excess | undefined {
    const { undoing, usage, version } = this.#table
    return undoing.has(row) ? undefined : usage.excessOf(row, estimate, version > 3)
  }

  /** Counts a start of the job, or grants the estimate of a step if the rates and the budgets have room for it. */
  spend(row: number, { attempt, facts }: UpdateOf<'spent'>): number {
    const table = this.#table
    const { usage, limits } = table
    const estimate = facts?.estimate
    if (estimate === undefined) limits.started(table.subjectOf(row), this.time)
    else if (!table.isQueued(row)) return UpdateResult.ignored
    // The estimates of a lost attempt stay until a later one asks, because its worker may come back with their steps.
    else if (reservedBy(estimate).length === 0) this.giveUp(row, (grant) => grant.attempt < attempt)
    else if (!usage.isGranted(row, estimate)) {
      if (table.version > 3) this.giveUp(row, ({ key }) => key === estimate.key)
      if (this.excessOf(row, estimate) !== undefined) return UpdateResult.full
      if (!limits.take(table.subjectOf(row), estimate, this.time)) return UpdateResult.full
      const { isNested: _, ...granted } = estimate
      usage.grant(row, { ...granted, at: this.time, attempt })
    }
    return UpdateResult.applied
  }

  /** These calls in flight may never report. They may have been served, so they count. */
  giveUp(row: number, matches: (grant: Grant) => boolean = () => true): void {
    const { usage, version } = this.#table
    for (const grant of usage.estimates.get(row)?.values().filter(matches) ?? []) {
      if (version < 4) usage.release(row, grant.key)
      else this.#close(row, grant, assumedFor(grant))
    }
  }

  /** A gateway reports the usage of a call with its outcome. In a log of version 3, every worker does. */
  stepStored(row: number, reported: ReportedUsage): void {
    const table = this.#table
    const { key, used, granted, grantedAt, holdMs } = reported
    if (table.version > 3) {
      this.#count(row, reported, grantedAt > 0 ? table.usage.estimates.get(row)?.get(key) : undefined)
      return
    }
    table.usage.release(row, key)
    table.usage.add(row, used)
    table.limits.correct(table.subjectOf(row), granted, used, grantedAt, this.time)
    for (const source of holdMs > 0 ? this.#sourcesOf(row, granted) : [])
      table.limits.holds.holdAll(source, this.time + holdMs, this.time)
  }

  /**
   * Returns false for a correction that has been applied before, or that comes from a gateway that the attempt has left.
   * An update without usage records a takeover.
   */
  correct(row: number, { sequence, attempt, worker, facts }: UpdateOf<'counted'>): boolean {
    const { usage, serial: [series, serial] = [0, 0] } = facts ?? {}
    if (attempt > 0) {
      const [key, gateway] = [keyFingerprint(String(sequence), String(attempt)), keyFingerprint(worker, '')]
      if (usage === undefined) this.takeovers.touch(key, gateway)
      else if ((this.takeovers.get(key) ?? gateway) !== gateway) return false
    }
    const sender = keyFingerprint(worker, String(series))
    if (usage === undefined || serial <= (this.serials.get(sender) ?? 0)) return false
    this.serials.touch(sender, serial)
    const grant = this.#table.usage.estimates.get(row)?.get(usage.key)
    this.#count(row, usage, grant?.at === usage.grantedAt ? grant : undefined)
    return true
  }

  /** Deleting a limit ends the holds of its agent and resource. Returns a `LimitResult`. */
  changeLimit(limit: Limit): number {
    const { limits, version } = this.#table
    const result = limits.change(limit)
    if (result !== LimitResult.changed || (limit.settings ?? limit.type) !== undefined) return result
    const holds = limits.holds.deleteScope(limit)
    if (version > 3) this.#wake(holds.filter(({ until }) => until > this.time))
    return result
  }

  /** Returns whether it has ended a hold. */
  lift(selector: HoldSelector): boolean {
    const holds = this.#table.limits.holds.lift(selector, this.time)
    this.#wake(holds)
    return holds.length > 0
  }

  /** `grant` is set while the call is in flight. */
  #count(row: number, reported: ReportedUsage, grant: Grant | undefined): void {
    const table = this.#table
    const { used, granted, grantedAt, state, stem = '', unestimated = [] } = reported
    if (grant === undefined) {
      table.usage.add(
        row,
        used.map(([resource, amount]) => [resource, amount - amountOf(granted, resource)])
      )
      table.limits.correct(table.subjectOf(row), granted, used, grantedAt, this.time)
    } else if (state === 'running') table.usage.grant(row, { ...grant, reported: used })
    else this.#close(row, grant, [...new Map([...assumedFor(grant), ...used])])
    if (unestimated.length > 0) this.reports.add(table.subjectOf(row), stem, unestimated)
    if (grantedAt > 0) this.#answered(row, reported)
  }

  #close(row: number, grant: Grant, used: Amounts): void {
    const table = this.#table
    table.usage.release(row, grant.key)
    table.usage.add(row, used)
    table.limits.correct(table.subjectOf(row), reservedBy(grant), used, grant.at, this.time)
  }

  #answered(row: number, { granted, grantedAt, holdMs, state, provider }: ReportedUsage): void {
    const { limits, rows } = this.#table
    if (holdMs === 0 && (state !== 'returned' || limits.holds.all.size === 0)) return
    const call = { tenant: this.#table.subjectOf(row).tenant, grantedAt }
    const job = { row, sequence: rows.sequence[row]!, until: this.time + Math.min(holdMs, MAX_RETRY_AFTER) }
    for (const source of this.#sourcesOf(row, granted, provider)) {
      if (holdMs > 0) limits.holds.refused(source, call, job, this.time)
      else this.#wake(limits.holds.returned(source, call, this.time))
    }
  }

  #sourcesOf(row: number, amounts: Amounts, provider = ''): Source[] {
    const table = this.#table
    const { agent } = table.subjectOf(row)
    return amounts.map(([resource]) => ({
      agent: table.limits.isShared(resource) ? undefined : agent,
      resource,
      provider
    }))
  }

  /** The holds have ended early, so the jobs that were refused need not wait either. */
  #wake(holds: readonly Hold[]): void {
    for (const { row, sequence, until } of holds.flatMap(({ jobs }) => jobs))
      if (this.#table.rows.sequence[row] === sequence) this.#table.endDelay(row, until)
  }
}
