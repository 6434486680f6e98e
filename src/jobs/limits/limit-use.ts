/** Reports the use of limits, and the largest tenants. */

import { EACH_TENANT } from '../../../protocols/replicated-jobs/constants.ts'
import type { Limit } from '../../../protocols/replicated-jobs/limits.ts'
import { boundsIn, type LimitTable, type Scope, scopeKey, selectorOf, usedBy } from '../core/limit-table.ts'
import { sum } from '../core/rate-window.ts'
import type { FlowQueue } from '../core/scheduler.ts'
import type { Dispatching } from '../leader/job-dispatcher.ts'
import type { JobLimit, JobTenant } from '../types.ts'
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

export function sortedLimits({ scopes }: LimitTable): Limit[] {
  const keyed = [...scopes.values().flatMap(({ limits }) => limits.values())].map((limit) => ({
    limit,
    key: keyOf(limit)
  }))
  return keyed.sort((a, b) => (a.key < b.key ? -1 : 1)).map(({ limit }) => limit)
}

export function describeLimits(parts: Parts, limits: readonly Limit[]): JobLimit[] {
  const { table } = parts.state
  const now = parts.clock.now()
  const tallies = limits.length === 0 ? new Map<Scope, Tally>() : tallyScopes(parts)
  return limits.map((limit) => {
    const { agent, tenant: selected, resource, settings } = limit
    const scope = table.limits.scopes.get(scopeKey(limit))!
    const tally = tallies.get(scope) ?? new Tally()
    const usedOf = (counted: string): number => {
      const bound = boundsIn([scope], counted).find(({ tenant }) => tenant === counted)
      return bound === undefined ? 0 : usedBy(bound, now)
    }
    const isNamed = selected !== undefined && selected !== EACH_TENANT
    const names = isNamed ? [selected] : [...new Set([...tally.keys(), ...scope.windows.keys()])]
    const all = names
      .filter((tenant) => tenant !== '' || selected === undefined)
      .map((tenant) => ({ tenant, running: 0, waiting: 0, ...tally.get(tenant), used: usedOf(tenant) }))
    const total = (member: 'running' | 'waiting' | 'used'): number => all.reduce((n, use) => sum(n, use[member]), 0)
    const heldUntil = resource === undefined ? 0 : table.limits.heldUntil(agent, resource)
    return {
      ...selectorOf(limit),
      ...settings,
      running: total('running'),
      waiting: total('waiting'),
      used: selected === undefined ? usedOf('') : total('used'),
      tenants: largest(selected && settings!.rate ? all : all.map(({ used: _, ...use }) => use)),
      ...(heldUntil > now && { heldUntil })
    }
  })
}

/** The largest tenants of each agent. */
export function tenantsByAgent(parts: Parts): Map<string, JobTenant[]> {
  const tallies = new Map<string, Tally>()
  visitJobs(parts, ({ flow: { agent } }, tenant, running, waiting) => {
    if (tenant !== '') (tallies.get(agent) ?? tallies.set(agent, new Tally()).get(agent)!).add(tenant, running, waiting)
  })
  return new Map(Array.from(tallies, ([agent, tally]) => [agent, largest([...tally.values()])]))
}

function tallyScopes(parts: Parts): Map<Scope, Tally> {
  const { limits } = parts.state.table
  const tallies = new Map<Scope, Tally>()
  const add = (scopes: readonly Scope[], tenant: string, running: number, waiting: number): void => {
    for (const scope of scopes)
      (tallies.get(scope) ?? tallies.set(scope, new Tally()).get(scope)!).add(tenant, running, waiting)
  }
  visitJobs(parts, ({ scopes }, tenant, running, waiting) => add(scopes, tenant, running, waiting))
  for (const { subject, uses } of parts.quotas.queue.waiting())
    for (const [resource] of uses) add(limits.scopesOf(subject, resource), subject.tenant, 0, 1)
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
