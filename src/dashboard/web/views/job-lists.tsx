/** The lists of the Jobs view. */

import type { JobReport } from '../../../../protocols/monitoring/messages.ts'
import type { JobFailureGroup } from '../../../jobs/types.ts'
import type { Failure, JobPage, JobQuery, JobSummary } from '../../api.ts'
import { call } from '../client.ts'
import { Badge, Card, Empty, Loaded, Meter, Notice } from '../components/basics.tsx'
import { AgentLink, NodeLink, NodeLinks, TraceLink } from '../components/links.tsx'
import { type Column, Table } from '../components/table.tsx'
import { useCall, useHold, usePoll } from '../hooks.ts'
import { age, count, plural } from '../model/format.ts'
import { actionOn, queueName, shareOf } from '../model/jobs.ts'
import { limitName } from '../model/limits.ts'
import type { Mesh, Tone } from '../model/mesh.ts'
import { href, updateQuery } from '../route.ts'
import { type JobActions, type JobsCardProps, VERBS } from './job-actions.tsx'
import { TenantLink } from './job-limits.tsx'
import { JOB_POLL_MS, JobLink, SLOW_POLL_MS, StateBadge, Time } from './job-parts.tsx'

type Row = JobSummary & { hasLeft?: boolean }

interface ReplicatedJobsProps extends JobsCardProps {
  /** The cursor of each page after the first, up to the current one. */
  cursors: readonly string[]
  /** The number of matching jobs, if the counts give it. */
  total: number | undefined
}

export function ReplicatedJobs({ mesh, filter, cursors, total, isOffline, actions }: ReplicatedJobsProps) {
  const query = { ...filter, after: cursors.at(-1) }
  const scope = JSON.stringify(query)
  const polled = useCall('jobs', query, JOB_POLL_MS, actions.revision)
  const latest = polled.value?.jobs ?? []
  const { held, handlers } = useHold(latest.length > 0 ? { scope, latest } : undefined)
  // Rows keep their place under the pointer. The state of one that has left the page is no longer known.
  const jobs: Row[] =
    held?.scope === scope
      ? held.latest.map((job) => latest.find((each) => keyOf(each) === keyOf(job)) ?? { ...job, hasLeft: true })
      : latest
  const pageButtons = (['retry', 'cancel'] as const).map((action) => {
    const targets = jobs.filter((job) => !job.hasLeft && actionOn(job) === action)
    const label = `${VERBS[action]} ${count(targets.length)} on this page`
    return targets.length > 1 && actions.button(label, '', () => actions.start(action, targets))
  })
  const { state } = filter
  const applicable = state ? [actionOn({ state }), actionOn({ state }) !== 'cancel' && 'purge'] : Object.keys(VERBS)
  const bulkButtons = (['retry', 'cancel', 'purge'] as const)
    .filter((action) => jobs.length > 0 && applicable.includes(action))
    .map((action) => actions.bulkButton({ ...filter, action }, 'matching jobs'))
  const isFiltered = Object.values(query).some((value) => value !== undefined)
  const empty = isFiltered ? (
    <Empty title="No replicated job matches" />
  ) : (
    <Empty title="No replicated jobs">
      Send one with <code>durable: 'replicated'</code>. Finished jobs are listed until their records expire.
    </Empty>
  )
  return (
    <Card title="Replicated jobs" actions={[pageButtons, bulkButtons]}>
      <Loaded from={polled} isQuiet={isOffline && polled.value !== undefined}>
        {(result) => (
          <div class={polled.failure && 'stale'}>
            <div class="job-list" {...handlers}>
              <Table rows={jobs} keyOf={keyOf} empty={empty} columns={replicatedColumns(mesh, actions)} />
            </div>
            {result.warning && <Notice tone="warn">{result.warning}</Notice>}
            <Pager cursors={cursors} next={result.next} total={total} />
          </div>
        )}
      </Loaded>
    </Card>
  )
}

function keyOf({ agent, id }: Pick<JobSummary, 'agent' | 'id'>): string {
  return JSON.stringify([agent, id])
}

function Pager({ cursors, next, total }: Pick<ReplicatedJobsProps, 'cursors' | 'total'> & Pick<JobPage, 'next'>) {
  if (cursors.length === 0 && next === undefined) return null
  const turnTo = (path: readonly string[]) => updateQuery({ after: path.join('_') })
  return (
    <footer class="folded">
      <button type="button" disabled={cursors.length === 0} onClick={() => turnTo(cursors.slice(0, -1))}>
        Newer
      </button>
      {`Page ${count(cursors.length + 1)}${total === undefined ? '' : `, ${plural(total, 'job')} in all`}`}
      <button type="button" disabled={next === undefined} onClick={() => turnTo([...cursors, next!])}>
        Older
      </button>
    </footer>
  )
}

export const AGENT_COLUMN: Column<Pick<JobSummary, 'agent' | 'type'>> = {
  title: 'Agent',
  cell: ({ agent, type }) => (
    <>
      <AgentLink name={agent} />
      <small title={type}>{type}</small>
    </>
  )
}

function replicatedColumns(mesh: Mesh, actions: JobActions): Column<Row>[] {
  return [
    {
      title: 'ID',
      cell: ({ agent, id, tenant }) => (
        <>
          <JobLink agent={agent} id={id} />
          {tenant !== undefined && (
            <small>
              for <TenantLink agent={agent} tenant={tenant} />
            </small>
          )}
        </>
      )
    },
    AGENT_COLUMN,
    {
      title: 'State',
      cell: ({ hasLeft, ...job }) => {
        if (hasLeft) return <span class="muted">Left this page</span>
        const { state, waitingFor, attempts } = job
        const at = waitingFor ? waitingFor.until : state === 'scheduled' ? job.dueAt : job.finishedAt
        const event = waitingFor ? 'wakes ' : state === 'scheduled' && attempts > 0 && 'next attempt '
        return (
          <>
            <StateBadge {...job} />
            <small>
              {at !== undefined && event}
              {at !== undefined && <Time mesh={mesh} at={at} />}
            </small>
          </>
        )
      }
    },
    {
      title: 'Age',
      cell: ({ submittedAt }) => (
        <span title={new Date(submittedAt).toLocaleString()}>{age(mesh.snapshot.at - submittedAt)}</span>
      )
    },
    { title: 'Worker', cell: ({ worker }) => worker && <NodeLink mesh={mesh} peer={worker} /> },
    { title: 'Attempts', kind: 'number', cell: ({ attempts }) => count(attempts) },
    { title: 'Progress or error', kind: 'wrap', cell: (job) => <Remarks job={job} /> },
    {
      title: 'Actions',
      kind: 'number',
      cell: (job) => (
        <span class="actions">
          <TraceLink id={job.traceId} />
          {!job.hasLeft && actions.buttonFor(job)}
        </span>
      )
    }
  ]
}

function ErrorText({ code, message, tone }: Failure & { tone: Tone }) {
  return (
    <div class="clamped">
      <Badge tone={tone}>{code}</Badge> {message}
    </div>
  )
}

function Remarks({ job: { error, progress, state, waitingFor, limitedBy, unreadNotifications } }: { job: JobSummary }) {
  const share = progress && shareOf(progress)
  return (
    <>
      {waitingFor && (
        <div class="clamped">Waits for {[...waitingFor.notifications, ...waitingFor.sleeps].join(', ')}</div>
      )}
      {limitedBy && <div class="clamped">Limit: {limitName(limitedBy)}</div>}
      {unreadNotifications && <div>{plural(unreadNotifications, 'unread notification')}</div>}
      {error && <ErrorText {...error} tone={state === 'failed' ? 'bad' : 'warn'} />}
      {progress && state !== 'succeeded' && (
        <div class="clamped">
          <code>{progress.text}</code>
          {share !== undefined && <Meter share={share} />}
        </div>
      )}
    </>
  )
}

/** Grouping reads every failed job, so above this number it is repeated only after an action or a new filter. */
const MAX_POLLED_FAILURES = 10_000

export function FailureGroups({ mesh, filter, actions, failed }: JobsCardProps & { failed: number }) {
  const interval = failed > MAX_POLLED_FAILURES ? Number.POSITIVE_INFINITY : SLOW_POLL_MS
  const polled = useCall('jobFailures', filter, interval, actions.revision)
  const queryOf = ({ agent, type, code }: JobFailureGroup): JobQuery => ({ ...filter, agent, type, errorCode: code })
  const linkTo = ({ id, ...query }: JobQuery) => href('jobs', { ...query, state: 'failed', filter: id })
  const buttons = (group: JobFailureGroup) => [
    actions.pauseButton(group),
    actions.bulkButton({ ...queryOf(group), action: 'retry' }, `${group.code} of ${queueName(group)}`)
  ]
  const columns: Column<JobFailureGroup>[] = [
    { title: 'Jobs', cell: (group) => <a href={linkTo(queryOf(group))}>{count(group.count)} failed</a> },
    AGENT_COLUMN,
    { title: 'Latest error', kind: 'wrap', cell: (group) => <ErrorText {...group} tone="bad" /> },
    { title: 'Latest job', cell: ({ agent, lastId }) => <JobLink agent={agent} id={lastId} /> },
    { title: 'Failed', cell: ({ lastAt }) => <Time mesh={mesh} at={lastAt} /> },
    { title: 'Actions', kind: 'number', cell: (group) => <span class="actions">{buttons(group)}</span> }
  ]
  const keyOf = (group: JobFailureGroup) => JSON.stringify(queryOf(group))
  const empty = <Empty title="No failed job matches" />
  return (
    <Card title="Failed jobs by error">
      <Loaded from={polled}>{(rows) => <Table {...{ rows, keyOf, columns, empty }} pageSize={5} />}</Loaded>
    </Card>
  )
}

export function OrdinaryJobs({ mesh, filter: { agent, state, id } }: { mesh: Mesh; filter: JobQuery }) {
  const states = (['running', 'scheduled'] as const).filter((each) => (state ?? each) === each)
  const polled = usePoll(JSON.stringify([agent, state, id]), SLOW_POLL_MS, (signal) =>
    Promise.all(states.map((each) => call('ordinaryJobs', { state: each, agent, id }, { signal })))
  )
  if (states.length === 0) return null
  return (
    <Card title="Ordinary jobs">
      <Loaded from={polled}>
        {(pages) => {
          const unreachable = [...new Set(pages.flatMap((page) => page.unreachable))]
          return (
            <>
              {unreachable.length > 0 && (
                <Notice tone="warn">
                  The jobs of these nodes are missing, because they did not answer, denied access or run an earlier
                  release: <NodeLinks mesh={mesh} peers={unreachable} limit={6} />
                </Notice>
              )}
              {pages.some(({ more }) => more) && (
                <Notice tone="neutral">Only the longest running and the next due jobs were searched and listed.</Notice>
              )}
              <Table
                rows={pages.flatMap(({ jobs }) => jobs).map((job, index) => ({ ...job, index }))}
                keyOf={({ index }) => String(index)}
                pageSize={15}
                columns={ordinaryColumns(mesh)}
                empty={
                  <Empty
                    title={(agent ?? id) ? 'No ordinary job matches' : `No ordinary job is ${states.join(' or ')}`}
                  />
                }
              />
            </>
          )
        }}
      </Loaded>
    </Card>
  )
}

function ordinaryColumns(mesh: Mesh): Column<JobReport>[] {
  return [
    { title: 'ID', cell: ({ id }) => <span title={id}>{id}</span> },
    AGENT_COLUMN,
    { title: 'State', sortBy: ({ state }) => state, cell: ({ state }) => <StateBadge state={state} /> },
    { title: 'Started or due', sortBy: ({ at }) => at, cell: ({ at }) => <Time mesh={mesh} at={at} /> },
    {
      title: 'Node',
      sortBy: ({ peer }) => mesh.nameOf(peer),
      cell: ({ peer, state }) => (
        <>
          <NodeLink mesh={mesh} peer={peer} />
          <small>{state === 'running' ? 'worker' : 'sender'}</small>
        </>
      )
    },
    { title: 'Attempts', number: ({ attempts }) => attempts },
    { title: 'Last error', cell: ({ code }) => code && <Badge tone="warn">{code}</Badge> },
    { title: 'Trace', kind: 'number', cell: ({ traceId }) => <TraceLink id={traceId} /> }
  ]
}
