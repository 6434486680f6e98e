/** Reports the use of limits, and the largest tenants. */

import { EACH_TENANT } from '../../../protocols/replicated-jobs/constants.ts'
import type { Limit } from '../../../protocols/replicated-jobs/limits.ts'
import { boundsIn, type LimitTable, scopeKey, selectorOf, usedBy } from '../core/limit-table.ts'
import { sum } from '../core/rate-window.ts'
import type { FlowQueue } from '../core/scheduler.ts'
import { reservedBy } from '../core/spending/amounts.ts'
import type { Hold } from '../core/spending/hold-table.ts'
import type { Dispatching } from '../leader/job-dispatcher.ts'
import type { JobHold, JobLimit, JobTenant } from '../types.ts'
import type { Quotas } from './quotas.ts'

const SHOWN_TENANTS = 10

type Parts = Dispatching & { readonly quotas: Quotas }

/** By tenant, which is empty for the jobs without one. */
class Tally extends Map<string, { tenant: string; running: number; waiting: number }> {
  add(tenant: string, running: number, waiting: number): void {
    const known = this.get(tenant) ?? { tenant, running: 0, waiting: 0 }
    known.running += running
    known.waiting += waiting
    this.set(tenant, known)
  }
}

export function keyOf(limit: Limit): string {
  return [limit.resource, limit.agent, limit.type, limit.tenant].join('\0')
}

/** Sorted by `keyOf`. A held resource that has no limit of its own scope is listed without settings. */
export function listedLimits({ scopes, holds }: LimitTable, now: number): Limit[] {
  const unlimited = new Map<string, Limit>()
  for (const { agent, resource, tenant } of holds.active(now)) {
    const declared = scopes.get(scopeKey({ agent, resource }))?.limits.values() ?? []
    if (![...declared].some((limit) => shows(limit, tenant)))
      unlimited.set(scopeKey({ agent, resource }), { agent, resource, owner: '' })
  }
  const keyed = [...scopes.values().flatMap(({ limits }) => limits.values()), ...unlimited.values()].map((limit) => ({
    limit,
    key: keyOf(limit)
  }))
  return keyed.sort((a, b) => (a.key < b.key ? -1 : 1)).map(({ limit }) => limit)
}

export function describeLimits(parts: Parts, limits: readonly Limit[]): JobLimit[] {
  const { table } = parts.state
  const now = parts.clock.now()
  const tallies = limits.length === 0 ? new Map<string, Tally>() : tallyScopes(parts)
  const allHolds = Map.groupBy(table.limits.holds.active(now), scopeKey)
  return limits.map((limit) => {
    const { agent, tenant: selected, resource, settings } = limit
    const scope = table.limits.scopes.get(scopeKey(limit))
    const tally = tallies.get(scopeKey(limit)) ?? new Tally()
    const usedOf = (counted: string): number => {
      const bound = scope && boundsIn([scope], counted).find(({ tenant }) => tenant === counted)
      return bound === undefined ? 0 : usedBy(bound, now)
    }
    const isNamed = selected !== undefined && selected !== EACH_TENANT
    const names = isNamed ? [selected] : [...new Set([...tally.keys(), ...(scope?.windows.keys() ?? [])])]
    const all = names
      .filter((tenant) => tenant !== '' || selected === undefined)
      .map((tenant) => ({ tenant, running: 0, waiting: 0, ...tally.get(tenant), used: usedOf(tenant) }))
    const total = (member: 'running' | 'waiting' | 'used'): number => all.reduce((n, use) => sum(n, use[member]), 0)
    const holds = (resource === undefined ? [] : [...new Set([agent, undefined])])
      .flatMap((holder) => allHolds.get(scopeKey({ agent: holder, resource })) ?? [])
      .filter(({ tenant }) => shows(limit, tenant))
      .sort((a, b) => b.until - a.until)
    return {
      ...selectorOf(limit),
      ...settings,
      running: total('running'),
      waiting: total('waiting'),
      used: selected === undefined ? usedOf('') : total('used'),
      tenants: largest(selected && settings!.rate ? all : all.map(({ used: _, ...use }) => use)),
      ...(holds.length > 0 && { heldUntil: holds[0]!.until, holds: holds.slice(0, SHOWN_TENANTS).map(describeHold) })
    }
  })
}

/** Whether the limit's entry has the holds of this tenant. */
function shows({ tenant = EACH_TENANT }: Limit, held: string): boolean {
  return tenant === EACH_TENANT || held === EACH_TENANT || held === tenant
}

function describeHold({ tenant, provider, until }: Hold): JobHold {
  return { ...(tenant && { tenant }), ...(provider && { provider }), until }
}

/** The largest tenants of each agent. */
export function tenantsByAgent(parts: Parts): Map<string, JobTenant[]> {
  const tallies = new Map<string, Tally>()
  visitJobs(parts, ({ flow: { agent } }, tenant, running, waiting) => {
    if (tenant !== '') (tallies.get(agent) ?? tallies.set(agent, new Tally()).get(agent)!).add(tenant, running, waiting)
  })
  return new Map(Array.from(tallies, ([agent, tally]) => [agent, largest([...tally.values()])]))
}

/** By the key of each scope. */
function tallyScopes(parts: Parts): Map<string, Tally> {
  const tallies = new Map<string, Tally>()
  const tallyOf = (key: string): Tally => tallies.get(key) ?? tallies.set(key, new Tally()).get(key)!
  visitJobs(parts, ({ scopes }, tenant, running, waiting) => {
    for (const { key } of scopes) tallyOf(key).add(tenant, running, waiting)
  })
  for (const { subject, estimate } of parts.quotas.queue.waiting()) {
    const { agent, type, tenant } = subject
    for (const [resource] of reservedBy(estimate))
      for (const scope of [{ agent, type }, { agent }, {}]) tallyOf(scopeKey({ ...scope, resource })).add(tenant, 0, 1)
  }
  return tallies
}

/** All queued jobs first count as waiting, and those that have started are then taken out again. */
function visitJobs(
  { state: { table }, scheduler, dispatcher }: Parts,
  visit: (queue: FlowQueue, tenant: string, running: number, waiting: number) => void
): void {
  for (const queue of scheduler.queues.values())
    for (const { tenant, size } of queue.lanes.lanes()) visit(queue, tenant, 0, size)
  for (const { row, isResting } of dispatcher.gate.running()) {
    const waits = scheduler.places.isReturning(row)
    visit(scheduler.queues.get(table.flowOf(row))!, table.tenantOf(row), Number(!isResting), waits ? 0 : -1)
  }
}

/** It takes linear time, because there may be 100,000 tenants. */
function largest<T extends JobTenant>(all: readonly T[]): T[] {
  const sizeOf = ({ running, waiting }: T): number => running + waiting
  const compare = (a: T, b: T): number =>
    sizeOf(b) - sizeOf(a) || (b.used ?? 0) - (a.used ?? 0) || (a.tenant < b.tenant ? -1 : 1)
  let shown: T[] = []
  for (const use of all) {
    if (use.tenant === '' || (sizeOf(use) === 0 && !use.used)) continue
    if (shown.length < SHOWN_TENANTS || compare(use, shown.at(-1)!) < 0)
      shown = [...shown, use].sort(compare).slice(0, SHOWN_TENANTS)
  }
  return shown
}
