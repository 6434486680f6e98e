/** The timeline on a job's page. */

import type { JobDetails, JobTimeline } from '../../api.ts'
import { Card, Empty, Filter, Loaded } from '../components/basics.tsx'
import { type Column, Table } from '../components/table.tsx'
import type { Polled } from '../hooks.ts'
import { duration, matches } from '../model/format.ts'
import { type TimelineRow, timelineRows } from '../model/job-timeline.ts'
import { href } from '../route.ts'
import { JobLink, StateBadge } from './job-parts.tsx'

/** `jobs.get()` reads this many steps, among which are the results of children. */
const MAX_STEPS = 1_000

type TimelineProps = { job: JobDetails; polled: Polled<JobTimeline>; now: number; search: string | undefined }

export function Timeline({ job, polled, now, search }: TimelineProps) {
  const { steps, children } = polled.value ?? { steps: [], children: { jobs: [] } }
  const rows = timelineRows(job, { steps, children }, now)
  const origin = Math.min(job.submittedAt || now, ...rows.map(({ start, end }) => start ?? end))
  const length = Math.max(1, ...rows.map(({ end }) => end - origin))
  const share = (ms: number) => `${(100 * ms) / length}%`
  const bar = ({ kind, outcome, end, start = end }: TimelineRow) => (
    <span class={`bar ${kind} ${outcome}`} style={{ left: share(start - origin), width: share(end - start) }} />
  )
  const columns: Column<TimelineRow>[] = [
    { title: 'Kind', sortBy: ({ kind }) => kind, cell: ({ kind }) => kind },
    {
      title: 'Name',
      cell: ({ name, child }) => (child ? <JobLink {...child} label={name} /> : <span title={name}>{name}</span>)
    },
    { title: 'Outcome', cell: ({ outcome, child }) => (child ? <StateBadge {...child} /> : outcome) },
    { title: `0 to ${duration(length)}`, kind: 'wrap', cell: (row) => <span class="job-track">{bar(row)}</span> },
    { title: 'Start', number: ({ start }) => start && start - origin, format: duration },
    { title: 'Duration', number: ({ start, end }) => start && Math.max(0, end - start), format: duration }
  ]
  const family = href('jobs', { parentAgent: job.agent, parentId: job.id })
  return (
    <Card title="Timeline" actions={<Filter label="Filter by kind, name or outcome" value={search} />}>
      <Loaded from={polled}>{() => null}</Loaded>
      <Table
        rows={rows.filter(({ kind, name, outcome }) => matches(search, kind, name, outcome))}
        keyOf={({ kind, name, child, end }) => `${kind} ${child?.id ?? end} ${name}`}
        pageSize={25}
        columns={columns}
        empty={<Empty title={rows.length > 0 ? 'Nothing matches the filter' : 'No attempt has been recorded'} />}
      />
      <footer class="folded">
        {steps.length + children.jobs.length >= MAX_STEPS &&
          'The timeline has at most the last 1,000 steps and children.'}
        {children.warning}
        {children.jobs.length > 0 && <a href={family}>All children</a>}
      </footer>
    </Card>
  )
}
