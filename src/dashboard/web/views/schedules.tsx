/** The schedules in the Jobs view. */

import { useState } from 'preact/hooks'
import type { ScheduleRecord } from '../../../jobs/types.ts'
import { call } from '../client.ts'
import { Card, Empty, Loaded } from '../components/basics.tsx'
import { type Column, Table } from '../components/table.tsx'
import { useCall } from '../hooks.ts'
import type { JobsCardProps } from './job-actions.tsx'
import { AGENT_COLUMN } from './job-lists.tsx'
import { Data, JobLink, SLOW_POLL_MS, Time } from './job-parts.tsx'

const DELETE = { confirm: 'Delete schedule', isDangerous: true }

export function Schedules({ mesh, filter: { agent }, isOffline, actions }: JobsCardProps) {
  const polled = useCall('schedules', {}, SLOW_POLL_MS, actions.revision)
  const [shown, setShown] = useState<string>()
  const buttons = ({ name }: ScheduleRecord) => {
    const run = async () => ['Submitted ', <JobLink key="job" {...(await call('runSchedule', { name }))} />]
    const remove = () => actions.once('deletion', () => call('unschedule', { name }).then(() => `${name} was deleted.`))
    const children = `${name} will submit no more jobs, unless a program declares it again.`
    const toggle = () => setShown(name === shown ? undefined : name)
    return [
      actions.button(name === shown ? 'Hide data' : 'Show data', `of ${name}`, toggle),
      actions.button('Run now', name, () => actions.once('run', run)),
      actions.button('Delete', name, () => actions.ask({ ...DELETE, children }, remove))
    ]
  }
  const columns: Column<ScheduleRecord>[] = [
    { title: 'Name', sortBy: ({ name }) => name, cell: ({ name }) => name },
    {
      title: 'Cron',
      cell: ({ cron, timezone }) => (
        <>
          <code>{cron}</code>
          <small>{timezone}</small>
        </>
      )
    },
    { ...AGENT_COLUMN, sortBy: (row) => row.agent },
    { title: 'Overlap', cell: ({ overlap }) => overlap },
    {
      title: 'Next',
      sortBy: ({ nextAt }) => nextAt,
      cell: ({ nextAt }) => (nextAt === undefined ? 'never' : <Time mesh={mesh} at={nextAt} />)
    },
    {
      title: 'Last job',
      cell: ({ agent: name, lastAt, lastJob }) =>
        lastJob === undefined || lastAt === undefined ? (
          <span class="muted">none yet</span>
        ) : (
          <>
            <JobLink agent={name} id={lastJob} />
            <small>
              <Time mesh={mesh} at={lastAt} />
            </small>
          </>
        )
    },
    { title: 'Actions', kind: 'number', cell: (row) => <span class="actions">{buttons(row)}</span> }
  ]
  return (
    <Card title="Schedules">
      <Loaded from={polled} isQuiet={isOffline && polled.value !== undefined}>
        {(schedules) => (
          <Table
            rows={schedules.filter((each) => (agent ?? each.agent) === each.agent)}
            keyOf={({ name }) => name}
            columns={columns}
            pageSize={15}
            empty={
              <Empty title={agent === undefined ? 'No schedules' : `No schedules for ${agent}`}>
                Create a recurring job with <code>node.jobs.schedule()</code>.
              </Empty>
            }
          />
        )}
      </Loaded>
      {shown !== undefined && polled.value?.some(({ name }) => name === shown) && (
        <>
          <h3 class="padded">Data of {shown}</h3>
          <Data of={{ name: shown }} />
        </>
      )}
    </Card>
  )
}
