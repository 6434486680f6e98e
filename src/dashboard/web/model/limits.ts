/** What the Jobs view derives from limits, usage and budgets. */

import type { JobRecord, LimitSelector } from '../../../jobs/types.ts'
import type { JobQuery } from '../../api.ts'
import { amount, duration } from './format.ts'

export const EACH_TENANT = '*'

export interface UsageRow {
  resource: string
  own: number
  total: number
  budget: number | undefined
}

export function limitName({ resource, agent, type, tenant }: LimitSelector): string {
  const parts = Object.entries({ resource, agent, type, tenant }).filter(([, name]) => name !== undefined)
  return parts
    .map(([kind, name]) => (kind === 'tenant' && name === EACH_TENANT ? 'each tenant' : `${kind} ${name}`))
    .join(', ')
}

/** Whether the limit can apply to a job that matches the filter. */
export function mayApply({ agent, type, tenant }: LimitSelector, filter: JobQuery): boolean {
  const agrees = (own: string | undefined, wanted: string | undefined) => !own || !wanted || own === wanted
  return (
    agrees(agent, filter.agent) &&
    agrees(type, filter.type) &&
    (tenant === EACH_TENANT || agrees(tenant, filter.tenant))
  )
}

export function periodText(ms = 1_000): string {
  return duration(ms).replace(/ 0 \w+$/, '')
}

export function amountsText(amounts: Readonly<Record<string, number>> = {}): string {
  return Object.entries(amounts)
    .map(([resource, used]) => `${amount(used)} ${resource}`)
    .join(', ')
}

/** One row for each resource that the job has used or has a budget for. */
export function usageRows({
  usage,
  totalUsage,
  budget
}: Pick<JobRecord, 'usage' | 'totalUsage' | 'budget'>): UsageRow[] {
  // A resource may have the name of an inherited member, such as `constructor`.
  const mapOf = (amounts: Readonly<Record<string, number>> = {}) => new Map(Object.entries(amounts))
  const [own, total, caps] = [mapOf(usage), mapOf(totalUsage ?? usage), mapOf(budget)]
  return [...new Set([...total.keys(), ...caps.keys()])].sort().map((resource) => ({
    resource,
    own: own.get(resource) ?? 0,
    total: total.get(resource) ?? 0,
    budget: caps.get(resource)
  }))
}
