/** Metrics of replicated jobs. */

import { JOB_STATES } from '../../../protocols/replicated-jobs/messages.ts'
import type { JobCounts, JobLimit, JobTenant, LimitSelector, LimitUse } from '../../jobs/types.ts'
import { gauge, type Labels, type Metric, type Sample } from '../../telemetry/metric.ts'

/** Submitters choose the names, so the number of series needs a bound. */
const MAX_AGENTS = 1_000
const MAX_LIMITS = 500
/** Among the largest tenants of all agents, and again among those of all limits. */
const MAX_TENANTS = 200
const STATES = [...JOB_STATES, 'paused'] as const

/** `counts` is undefined except on the group's leader, so that a sum over all nodes counts each job once. */
export function replicatedJobMetrics(counts: readonly JobCounts[] = []): Metric[] {
  const open = (row: JobCounts): number => row.scheduled + row.waiting + row.running + row.failed + (row.paused ?? 0)
  const agents = counts.toSorted((a, b) => open(b) - open(a)).slice(0, MAX_AGENTS)
  const tenants = largest(
    agents.flatMap(({ agent, tenants = [] }) => tenants.map((one) => ({ ...one, agent }))),
    MAX_TENANTS
  )
  return [
    gauge(
      'phoenix_replicated_jobs',
      'Replicated jobs that the control plane keeps; only its leader reports them',
      agents.flatMap((row) => STATES.map((state) => ({ labels: { agent: row.agent, state }, value: row[state] ?? 0 })))
    ),
    gauge(
      'phoenix_tenant_jobs',
      'Due and running replicated jobs of the largest tenants',
      tenants.flatMap(({ agent, tenant, ...jobs }) =>
        (['waiting', 'running'] as const).map((state) => ({ labels: { agent, tenant, state }, value: jobs[state] }))
      )
    )
  ]
}

/** `all` is undefined except on the leader. A use has the labels of its setting, so that a query can divide them. */
export function jobLimitMetrics(all: readonly JobLimit[] = []): Metric[] {
  const limits = largest(all, MAX_LIMITS).map((limit) => ({ ...limit, labels: labelsOf(limit) }))
  const tenants = largest(
    limits.flatMap((limit) =>
      limit.tenants.map((use) => ({ ...limit, ...use, labels: { ...limit.labels, used_by: use.tenant } }))
    ),
    MAX_TENANTS
  )
  type Row = (typeof limits)[number]
  const samples = (rows: Row[], valueIn: (row: Row) => number | undefined, more?: Labels): Sample[] =>
    rows.flatMap((row) => {
      const value = valueIn(row)
      return value === undefined ? [] : { labels: { ...row.labels, ...more }, value }
    })
  const uses = (rows: Row[], rated = rows): Sample[] => [
    ...samples(rows, ({ resource, running }) => (resource === undefined ? running : undefined), {
      setting: 'concurrency'
    }),
    ...samples(rated, ({ rate, used }) => rate && used, { setting: 'rate' })
  ]
  // A rate that all tenants share is not counted for each.
  const withOwnRate = tenants.filter(({ labels }) => labels.tenant !== '')
  return [
    gauge(
      'phoenix_job_limit',
      'The concurrency, rate and weight of each limit on replicated jobs',
      (['concurrency', 'rate', 'weight'] as const).flatMap((setting) =>
        samples(limits, (row) => row[setting], { setting })
      )
    ),
    gauge(
      'phoenix_job_limit_period_seconds',
      "The period of a limit's rate",
      samples(limits, ({ rate, per = 1_000 }) => rate && per / 1_000)
    ),
    gauge(
      'phoenix_job_limit_use',
      'Running jobs under a limit, and how much of its rate was used in the last period',
      uses(limits)
    ),
    gauge(
      'phoenix_job_limit_waiting',
      'Due jobs, or steps, that wait under a limit',
      samples(limits, ({ waiting }) => waiting)
    ),
    gauge(
      'phoenix_job_limit_held',
      "1 while a provider's Retry-After holds a limit's resource",
      samples(limits, ({ resource, heldUntil }) =>
        resource === undefined ? undefined : Number(heldUntil !== undefined)
      )
    ),
    gauge('phoenix_job_limit_tenant_use', 'The use of a limit by its largest tenants', uses(tenants, withOwnRate)),
    gauge(
      'phoenix_job_limit_tenant_waiting',
      "The waiting work of a limit's largest tenants",
      samples(tenants, ({ waiting }) => waiting)
    )
  ]
}

function labelsOf({
  agent = '',
  type = '',
  tenant = '',
  resource = ''
}: JobLimit): Record<keyof LimitSelector, string> {
  return { agent, type, tenant, resource }
}

function largest<Row extends Omit<JobTenant, 'tenant'> & Partial<LimitUse>>(
  rows: readonly Row[],
  count: number
): Row[] {
  const compare = (a: Row, b: Row): number =>
    b.running + b.waiting - a.running - a.waiting || (b.used ?? 0) - (a.used ?? 0)
  return rows.toSorted(compare).slice(0, count)
}
