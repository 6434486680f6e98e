/** The replicated state of all limits, and of what has been spent under their rates. */

import { EACH_TENANT, LimitResult, MAX_LIMITS } from '../../../protocols/replicated-jobs/constants.ts'
import type { Amounts, Estimate, Limit, Selector, Settings } from '../../../protocols/replicated-jobs/messages.ts'
import { Shares } from '../../base/core/flow/fair-share.ts'
import { RateWindow, sum } from './rate-window.ts'
import { amountOf, reservedBy } from './spending/amounts.ts'
import { HoldTable } from './spending/hold-table.ts'

/** The limits with one agent, type and resource. Both maps go by tenant, which is empty for all jobs together. */
export interface Scope {
  readonly key: string
  readonly limits: Map<string, Limit>
  readonly windows: Map<string, RateWindow>
  /** When the windows that have expired are next deleted. */
  sweepAt: number
}

/** What a job is, as far as limits tell jobs apart. */
export interface Subject {
  readonly agent: string
  readonly type: string
  readonly tenant: string
}

/** One count that a job is part of, and the limits that set its concurrency and its rate. */
export interface Bound {
  readonly key: string
  readonly scope: Scope
  /** Empty if it counts the jobs of all tenants. */
  readonly tenant: string
  readonly concurrency: Limit | undefined
  readonly rate: Limit | undefined
}

/** A step spends `amount` under the bound, once the rate has `room` left. */
export interface Need {
  readonly bound: Bound
  readonly amount: number
  readonly room: number
}

/** A guess may be far too high, so it waits only while the rate is used up: less than this part of it is left. */
const LEAST_ROOM = 1e-9
const SWEEP_MS = 60_000
const NO_BOUNDS: readonly Bound[] = []
const NO_WINDOW = new RateWindow()

export function scopeKey({ agent = '', type = '', resource = '' }: Selector): string {
  return `${agent.length} ${type.length} ${resource.length} ${agent}${type}${resource}`
}

/** Reverses `scopeKey` for a scope with a resource. Throws for any other text. */
export function selectorIn(key: string): { agent: string | undefined; resource: string } {
  const [prefix = '', agentLength] = /^(\d+) 0 \d+ /.exec(key) ?? []
  const end = prefix.length + Number(agentLength)
  const selector = { agent: key.slice(prefix.length, end) || undefined, resource: key.slice(end) }
  if (scopeKey(selector) !== key) throw new RangeError('a hold has no valid scope')
  return selector
}

export function selectorOf({ agent, type, tenant, resource }: Selector): Selector {
  return { ...(agent && { agent }), ...(type && { type }), ...(tenant && { tenant }), ...(resource && { resource }) }
}

/** Only commands change it, and reading it changes nothing. Times are ms since 1970. */
export class LimitTable {
  readonly scopes: Map<string, Scope> = new Map()
  readonly holds: HoldTable = new HoldTable()
  readonly #owners = new Shares()

  get size(): number {
    return this.#owners.total
  }

  /** Returns a `LimitResult`. */
  change(limit: Limit): number {
    const { tenant = '', settings, owner } = limit
    const scope = this.scopes.get(scopeKey(limit))
    const known = scope?.limits.get(tenant)
    if (isSame(known?.settings, settings)) return LimitResult.unchanged
    if (known === undefined && !this.#owners.fits(MAX_LIMITS, owner)) return LimitResult.full
    if (known !== undefined) this.#owners.add(known.owner, -1)
    if (settings !== undefined) this.put(limit)
    else if (scope!.limits.delete(tenant) && scope!.limits.size === 0) this.scopes.delete(scope!.key)
    return LimitResult.changed
  }

  put(limit: Limit): void {
    const key = scopeKey(limit)
    const scope = this.scopes.get(key) ?? { key, limits: new Map(), windows: new Map(), sweepAt: 0 }
    this.scopes.set(key, scope)
    scope.limits.set(limit.tenant ?? '', limit)
    this.#owners.add(limit.owner, 1)
  }

  /** Narrowest first. */
  scopesOf({ agent, type }: Omit<Subject, 'tenant'>, resource?: string): Scope[] {
    const selectors = [{ agent, type, resource }, { agent, resource }, { resource }]
    return selectors.map((selector) => this.scopes.get(scopeKey(selector))).filter((scope) => scope !== undefined)
  }

  /** The bounds of a job, or with `resource` of its steps. */
  boundsOf(subject: Subject, resource?: string): readonly Bound[] {
    return this.size === 0 ? NO_BOUNDS : boundsIn(this.scopesOf(subject, resource), subject.tenant)
  }

  weightOf(subject: Subject): number {
    return this.size === 0 ? 1 : weightIn(this.scopesOf(subject), subject.tenant)
  }

  started(subject: Subject, now: number): void {
    for (const bound of this.boundsOf(subject)) spend(bound, 1, now)
  }

  /** What the estimate needs under each rate that applies to it. */
  needsOf(subject: Subject, estimate: Pick<Estimate, 'uses' | 'guesses'>): Need[] {
    return reservedBy(estimate).flatMap(([resource, amount], i) =>
      this.boundsOf(subject, resource).map((bound) => {
        const isGuess = i >= estimate.uses.length
        return { bound, amount, room: isGuess ? Math.min(amount, LEAST_ROOM * bound.rate!.settings!.rate!) : amount }
      })
    )
  }

  /** Spends the whole estimate, or returns false if a part of it has to wait. */
  take(subject: Subject, estimate: Estimate, now: number): boolean {
    const needs = this.needsOf(subject, estimate)
    if (needs.some(({ bound, room }) => roomAt(bound, room) > now)) return false
    if (!this.holds.pass(this.holds.on(subject, estimate, now), now)) return false
    for (const { bound, amount } of needs) spend(bound, amount, now)
    return true
  }

  /** Replaces what a call has spent at the time `at` by what it has used. A resource without a figure stays. */
  correct(subject: Subject, spent: Amounts, used: Amounts, at: number, now: number): void {
    for (const [resource, amount] of used) {
      const excess = amount - amountOf(spent, resource)
      for (const bound of this.boundsOf(subject, resource)) {
        if (excess > 0) spend(bound, excess, now)
        else if (bound.rate !== undefined) windowOf(bound).refund(-excess, at, now, periodOf(bound))
      }
    }
  }

  /** Whether a limit says that all agents share the resource. Other teams may use its name for another provider. */
  isShared(resource: string): boolean {
    return this.scopes.has(scopeKey({ resource }))
  }
}

export function boundsIn(scopes: readonly Scope[], tenant: string): readonly Bound[] {
  if (scopes.length === 0) return NO_BOUNDS
  const bounds: Bound[] = []
  const add = (scope: Scope, counted: string, own: Limit | undefined, each?: Limit): void => {
    const concurrency = own?.settings?.concurrency ? own : each?.settings?.concurrency ? each : undefined
    const rate = own?.settings?.rate ? own : each?.settings?.rate ? each : undefined
    if (concurrency ?? rate) bounds.push({ key: scope.key + counted, scope, tenant: counted, concurrency, rate })
  }
  // A tenant's own bounds come first, so that a blocked tenant is not taken for a blocked flow.
  if (tenant !== '')
    for (const scope of scopes) add(scope, tenant, scope.limits.get(tenant), scope.limits.get(EACH_TENANT))
  for (const scope of scopes) add(scope, '', scope.limits.get(''))
  return bounds
}

export function weightIn(scopes: readonly Scope[], tenant: string): number {
  for (const { limits } of scopes) {
    const weight = limits.get(tenant)?.settings?.weight
    if (weight !== undefined) return weight
  }
  return 1
}

/** From when the rate has room for the amount, unless more is spent. Infinity if the amount exceeds the rate. */
export function roomAt(bound: Bound, amount: number): number {
  const rate = bound.rate?.settings?.rate
  if (rate === undefined) return 0
  return windowOf(bound).fallsTo(amount > rate ? -1 : sum(rate, -amount), periodOf(bound))
}

/** What has been spent in the last period. */
export function usedBy(bound: Bound, now: number): number {
  return bound.rate === undefined ? 0 : windowOf(bound).used(now, periodOf(bound))
}

function windowOf({ scope, tenant }: Bound): RateWindow {
  return scope.windows.get(tenant) ?? NO_WINDOW
}

function periodOf({ rate }: Bound): number {
  return rate!.settings!.per!
}

function spend(bound: Bound, amount: number, now: number): void {
  if (bound.rate === undefined) return
  const { windows } = bound.scope
  const window = windows.get(bound.tenant) ?? new RateWindow()
  window.spend(amount, now, periodOf(bound))
  windows.set(bound.tenant, window)
  if (now >= bound.scope.sweepAt) sweep(bound.scope, now)
}

function sweep(scope: Scope, now: number): void {
  const { limits, windows } = scope
  const perOf = (tenant: string): number | undefined => limits.get(tenant)?.settings?.per
  scope.sweepAt = now + SWEEP_MS
  for (const [tenant, window] of windows)
    if (window.isExpired(now, perOf(tenant) ?? perOf(EACH_TENANT) ?? 0)) windows.delete(tenant)
}

function isSame(a: Settings | undefined, b: Settings | undefined): boolean {
  if (a === undefined || b === undefined) return a === b
  return a.concurrency === b.concurrency && a.rate === b.rate && a.per === b.per && a.weight === b.weight
}
