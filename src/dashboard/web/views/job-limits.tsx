/** The limits and tenants of the Jobs view, and the usage of one job. */

import type { JobCounts, JobLimit, JobTenant } from '../../../jobs/types.ts'
import type { JobQuery, JobSummary } from '../../api.ts'
import { Badge, Card, FailureNotice, Meter } from '../components/basics.tsx'
import { AgentLink } from '../components/links.tsx'
import { type Column, Table } from '../components/table.tsx'
import { useCall } from '../hooks.ts'
import { amount, count } from '../model/format.ts'
import { EACH_TENANT, limitName, mayApply, periodText, type UsageRow, usageRows } from '../model/limits.ts'
import { href } from '../route.ts'
import type { JobsCardProps } from './job-actions.tsx'
import { SLOW_POLL_MS, Time } from './job-parts.tsx'

/** A limit shows this many tenants until it is expanded. */
const SHOWN_TENANTS = 3

export function TenantLink({ agent, tenant }: { agent: string | undefined; tenant: string }) {
  return (
    <a href={href('jobs', { agent, tenant })} title={tenant}>
      {tenant}
    </a>
  )
}

/** With `isEach`, the maximum applies to each tenant and the value is their sum, so there is no share to draw. */
function Use({ value, max, isEach }: { value: number; max: number | undefined; isEach?: boolean }) {
  if (max === undefined) return <span class={value ? undefined : 'muted'}>{amount(value)}</span>
  if (isEach) return <>{`${amount(value)} in all, up to ${amount(max)} each`}</>
  return (
    <>
      {amount(value)} of {amount(max)}
      <Meter share={value / max} tone={value >= max && 'warn'} />
    </>
  )
}

export function Limits({ mesh, filter, actions, isOffline }: JobsCardProps) {
  const { value = [], failure } = useCall('limits', {}, SLOW_POLL_MS, actions.revision)
  const notice = failure && !isOffline && <FailureNotice failure={failure} />
  const rows = value.filter((limit) => mayApply(limit, filter))
  if (rows.length === 0 && !notice) return null
  const columns: Column<JobLimit>[] = [
    {
      title: 'Limit',
      sortBy: limitName,
      cell: (limit) => (
        <>
          <span title={limitName(limit)}>{limitName(limit)}</span>
          {limit.weight !== undefined && <small>weight {amount(limit.weight)}</small>}
          {limit.holds?.map(({ tenant, provider, until }) => (
            <small key={JSON.stringify([tenant, provider])}>
              <Badge tone="warn">Retry-After</Badge> {provider && `of ${provider} `}
              {tenant && `for ${tenant === EACH_TENANT ? 'all tenants' : tenant} `}
              ends <Time mesh={mesh} at={until} />
            </small>
          ))}
        </>
      )
    },
    {
      title: 'Running',
      sortBy: ({ running }) => running,
      cell: ({ resource, running, concurrency, tenant }) =>
        resource === undefined && <Use value={running} max={concurrency} isEach={tenant === EACH_TENANT} />
    },
    {
      title: 'Rate',
      sortBy: ({ used }) => used,
      cell: ({ used, rate, per, tenant }) =>
        rate !== undefined && (
          <>
            <Use value={used} max={rate} isEach={tenant === EACH_TENANT} />
            <small>in the last {periodText(per)}</small>
          </>
        )
    },
    { title: 'Waiting', number: ({ waiting }) => waiting },
    { title: 'Largest tenants', kind: 'wrap', cell: (limit) => <LimitTenants {...limit} /> }
  ]
  const keyOf = ({ resource, agent, type, tenant }: JobLimit) => JSON.stringify([resource, agent, type, tenant])
  return (
    <Card title="Limits">
      {notice}
      <div class={failure ? 'limits stale' : 'limits'}>
        <Table {...{ rows, keyOf, columns }} empty={null} pageSize={15} />
      </div>
    </Card>
  )
}

function LimitTenants({ agent, resource, tenants }: JobLimit) {
  const lines = tenants.map(({ tenant, running, waiting }) => (
    <div key={tenant} class="tenant-use">
      <TenantLink agent={agent} tenant={tenant} />{' '}
      <span class="muted">
        {resource === undefined && `${count(running)} running, `}
        {count(waiting)} waiting
      </span>
    </div>
  ))
  return (
    <>
      {lines.slice(0, SHOWN_TENANTS)}
      {lines.length > SHOWN_TENANTS && (
        <details>
          <summary class="muted">{lines.length - SHOWN_TENANTS} more</summary>
          {lines.slice(SHOWN_TENANTS)}
        </details>
      )}
    </>
  )
}

export function Tenants({ counts, filter }: { counts: readonly JobCounts[]; filter: JobQuery }) {
  const rows = counts
    .flatMap(({ agent, tenants = [] }) => tenants.map((each) => ({ ...each, agent })))
    .filter(({ tenant }) => (filter.tenant ?? tenant) === tenant)
    .sort((a, b) => b.waiting + b.running - a.waiting - a.running)
  if (rows.length === 0) return null
  const columns: Column<JobTenant & { agent: string }>[] = [
    { title: 'Tenant', sortBy: ({ tenant }) => tenant, cell: (row) => <TenantLink {...row} /> },
    { title: 'Agent', sortBy: ({ agent }) => agent, cell: ({ agent }) => <AgentLink name={agent} /> },
    { title: 'Waiting', number: ({ waiting }) => waiting },
    { title: 'Running', number: ({ running }) => running }
  ]
  const keyOf = ({ agent, tenant }: (typeof rows)[number]) => JSON.stringify([agent, tenant])
  return (
    <Card title="Largest tenants">
      <Table {...{ rows, keyOf, columns }} empty={null} pageSize={10} />
    </Card>
  )
}

export function Usage({ job }: { job: JobSummary }) {
  const rows = usageRows(job)
  if (rows.length === 0) return null
  const columns: Column<UsageRow>[] = [
    { title: 'Resource', cell: ({ resource }) => <span title={resource}>{resource}</span> },
    { title: 'This job', number: ({ own }) => own, format: amount },
    { title: 'With descendants', number: ({ total }) => total, format: amount },
    {
      title: 'Budget',
      kind: 'number',
      cell: ({ total, budget }) => (
        <>
          {amount(budget)}
          {budget !== undefined && <Meter share={total / budget} tone={total >= budget && 'warn'} />}
        </>
      )
    }
  ]
  return (
    <Card title="Usage">
      <Table rows={rows} keyOf={({ resource }) => resource} columns={columns} empty={null} />
    </Card>
  )
}
