/** The Jobs view: counts, filters, replicated and ordinary jobs, and schedules. */

import { useEffect, useState } from 'preact/hooks'
import type { JobCounts, JobState } from '../../../jobs/types.ts'
import type { JobQuery } from '../../api.ts'
import { Card, Count, FailureNotice, Filter, Header, Loading, Notice } from '../components/basics.tsx'
import { AgentLink } from '../components/links.tsx'
import { type Column, Table } from '../components/table.tsx'
import { useCall } from '../hooks.ts'
import { sum } from '../model/format.ts'
import { isRefined, JOB_STATES, queueName, REFINEMENTS, STATE_NAMES } from '../model/jobs.ts'
import { href, updateQuery } from '../route.ts'
import { JobPage } from './job.tsx'
import { type JobActions, type JobsCardProps, useJobActions } from './job-actions.tsx'
import { Limits, Tenants } from './job-limits.tsx'
import { FailureGroups, OrdinaryJobs, ReplicatedJobs } from './job-lists.tsx'
import { JOB_POLL_MS, JobsFailure, SLOW_POLL_MS } from './job-parts.tsx'
import { Schedules } from './schedules.tsx'
import type { ViewProps } from './view.ts'

/** A search asks every node, so it starts once the user has stopped typing. */
const TYPING_MS = 300
const EXAMPLES: Record<string, string> = {
  waitingFor: 'A name, or *',
  since: '2h or 2030-01-31',
  until: '10m or 2030-01-31'
}

export function Jobs({ mesh, query }: ViewProps) {
  const { agent, job } = query
  if (agent === undefined || job === undefined) return <Overview mesh={mesh} query={query} />
  return <JobPage key={agent} mesh={mesh} agent={agent} id={job} search={query.filter} />
}

function Overview({ mesh, query }: Pick<ViewProps, 'mesh' | 'query'>) {
  const { agent } = query
  const state = STATE_NAMES.find((name) => name === query.state)
  const cursors = query.after?.split('_') ?? []
  const typed = ['id', ...Object.keys(REFINEMENTS)].map((key) => [key, query[key === 'id' ? 'filter' : key]?.trim()])
  const settled = useSettled(JSON.stringify(Object.fromEntries(typed.filter(([, text]) => text))))
  const filter: JobQuery = { agent, state, ...JSON.parse(settled) }
  const actions = useJobActions()
  const counts = useCall('jobCounts', {}, JOB_POLL_MS, actions.revision)
  const selected = counts.value?.filter((each) => (agent ?? each.agent) === each.agent)
  const props = { mesh, filter, actions, isOffline: counts.failure !== undefined }
  const total = selected && !isRefined(filter) && !filter.id ? totalOf(selected, state) : undefined
  const failed = selected && (state ?? 'failed') === 'failed' ? totalOf(selected, 'failed') : 0
  const linkTo = (name: JobState | undefined) => href('jobs', { ...query, state: name, after: undefined })
  const names = new Set([...(counts.value ?? []).map((each) => each.agent), ...mesh.agents.map(({ name }) => name)])
  if (agent !== undefined) names.add(agent)
  return (
    <>
      <Header title="Jobs" subtitle="Replicated jobs in every state, and ordinary jobs that are running or scheduled.">
        <select
          aria-label="Agent"
          class="agent-select"
          value={agent ?? ''}
          onChange={({ currentTarget }) => updateQuery({ agent: currentTarget.value, after: undefined })}
        >
          <option value="">All agents</option>
          {[...names].sort().map((name) => (
            <option key={name} value={name}>
              {name}
            </option>
          ))}
        </select>
        <Filter label="Find jobs by ID prefix" value={query.filter} />
        {selected && agent !== undefined && actions.pauseButton({ agent, type: filter.type })}
      </Header>
      {counts.failure && <JobsFailure failure={counts.failure} isStale={selected !== undefined} />}
      {selected && <Pauses {...props} />}
      <StateFilter counts={selected} current={state} linkTo={linkTo} />
      <search class="job-filter">
        {Object.entries(REFINEMENTS).map(([name, label]) => (
          <div key={name}>
            {label} <Filter name={name} label={label} example={EXAMPLES[name] ?? 'Any'} value={query[name]} />
          </div>
        ))}
      </search>
      {failed > 0 && !counts.failure && <FailureGroups {...props} failed={failed} />}
      {selected && <ReplicatedJobs {...props} cursors={cursors} total={total} />}
      {!selected && !counts.failure && (
        <Card title="Replicated jobs">
          <Loading>Asking the control plane…</Loading>
        </Card>
      )}
      {selected && <Limits {...props} />}
      {selected && <Tenants counts={selected} filter={filter} />}
      {!isRefined(filter) && <OrdinaryJobs mesh={mesh} filter={filter} />}
      {selected && selected.length > 0 && <AgentCounts counts={selected} actions={actions} />}
      {selected && <Schedules {...props} />}
      {actions.overlay}
    </>
  )
}

function Pauses({ actions, isOffline }: JobsCardProps) {
  const { value = [], failure } = useCall('pauses', {}, SLOW_POLL_MS, actions.revision)
  if (failure && !isOffline) return <FailureNotice failure={failure} />
  return value.map((pause) => (
    <Notice key={queueName(pause)} tone="warn" title={queueName(pause)}>
      has been paused since {new Date(pause.since).toLocaleString()}. {actions.pauseButton(pause, false)}
    </Notice>
  ))
}

/** The value, once it has not changed for a moment. */
function useSettled(value: string): string {
  const [settled, setSettled] = useState(value)
  useEffect(() => {
    const timer = setTimeout(() => setSettled(value), TYPING_MS)
    return () => clearTimeout(timer)
  }, [value])
  return settled
}

function totalOf(counts: readonly JobCounts[], state: JobState | undefined): number {
  return sum(state === undefined ? STATE_NAMES : [state], (name) => sum(counts, (each) => each[name]))
}

interface StateFilterProps {
  counts: readonly JobCounts[] | undefined
  current: JobState | undefined
  linkTo(state: JobState | undefined): string
}

function StateFilter({ counts, current, linkTo }: StateFilterProps) {
  return (
    <nav class="state-filter" aria-label="Replicated jobs by state">
      {[undefined, ...STATE_NAMES].map((state) => (
        <a key={state} href={linkTo(state)} aria-current={state === current ? 'true' : undefined}>
          <span class="muted">{state === undefined ? 'All' : JOB_STATES[state].label}</span>{' '}
          <strong>
            <Count value={counts && totalOf(counts, state)} tone={state === 'failed' ? 'bad' : undefined} />
          </strong>
        </a>
      ))}
    </nav>
  )
}

function AgentCounts({ counts, actions }: { counts: readonly JobCounts[]; actions: JobActions }) {
  const columnOf = (state: JobState): Column<JobCounts> => ({
    title: JOB_STATES[state].label,
    kind: 'number',
    sortBy: (row) => row[state],
    cell: ({ agent, [state]: jobs }) => {
      const figure = <Count value={jobs} tone={state === 'failed' ? 'bad' : undefined} />
      return jobs === 0 ? figure : <a href={href('jobs', { agent, state })}>{figure}</a>
    }
  })
  return (
    <Card title="Replicated jobs by agent">
      <Table
        rows={counts}
        keyOf={({ agent }) => agent}
        empty={null}
        pageSize={15}
        columns={[
          { title: 'Agent', sortBy: ({ agent }) => agent, cell: ({ agent }) => <AgentLink name={agent} /> },
          ...STATE_NAMES.map(columnOf),
          { title: 'Paused', number: ({ paused = 0 }) => paused },
          { title: 'Actions', kind: 'number', cell: ({ agent }) => actions.pauseButton({ agent, type: undefined }) }
        ]}
      />
    </Card>
  )
}
