/** The timeline on a job's page. */

import { useState } from 'preact/hooks'
import type { JobDetails, JobTimeline, ShownStep } from '../../api.ts'
import { Card, Empty, Filter, Loaded } from '../components/basics.tsx'
import { type Column, Table } from '../components/table.tsx'
import { type Polled, useCall } from '../hooks.ts'
import { duration, matches, previewText } from '../model/format.ts'
import { type TimelineRow, timelineRows } from '../model/job-timeline.ts'
import { traceText } from '../model/jobs.ts'
import { amountsText } from '../model/limits.ts'
import { href } from '../route.ts'
import { JobLink, StateBadge, ValueDialog } from './job-parts.tsx'

/** `jobs.get()` reads this many steps, among which are the results of children. */
const MAX_STEPS = 1_000

const TRUNCATED = 'Stored, but too large for the record'

type StepProps = { job: JobDetails; step: ShownStep }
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
    {
      title: 'Outcome',
      cell: ({ outcome, child, step }) => (
        <>
          {child ? <StateBadge {...child} /> : outcome}
          <small>{amountsText(child?.totalUsage ?? step?.usage)}</small>
        </>
      )
    },
    { title: 'Value or error', kind: 'wrap', cell: ({ step }) => step && <StepOutcome job={job} step={step} /> },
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

/** The beginning of a step's value or error, as a button that opens the rest. */
function StepOutcome({ job, step }: StepProps) {
  const [isOpen, setOpen] = useState(false)
  const { value, error, truncated } = step
  if (truncated) return <span class="muted">{TRUNCATED}</span>
  if (!value && !error) return null
  return (
    <>
      <button type="button" class="step-outcome" aria-haspopup="dialog" onClick={() => setOpen(true)}>
        <code class={error && 'highlight bad'}>{outcomeText(step)}</code>
      </button>
      {isOpen && <StepDialog job={job} step={step} onClose={() => setOpen(false)} />}
    </>
  )
}

function StepDialog({ job: { agent, id }, step: { name, endedAt }, onClose }: StepProps & { onClose(): void }) {
  const from = useCall('jobStep', { agent, id, name, endedAt }, Number.POSITIVE_INFINITY)
  return (
    <ValueDialog title={`Step ${name}`} onClose={onClose}>
      <Loaded from={from}>
        {(step) => (step ? <pre>{outcomeText(step)}</pre> : <Empty title="The record no longer has this step" />)}
      </Loaded>
    </ValueDialog>
  )
}

function outcomeText({ value, error }: ShownStep): string {
  if (error) return traceText(error)
  return value ? previewText(value) : TRUNCATED
}
