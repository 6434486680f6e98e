/** The unread notifications on a job's page. */

import { useState } from 'preact/hooks'
import type { JobDetails, ShownUnread } from '../../api.ts'
import { Card, Empty, Loaded } from '../components/basics.tsx'
import { type Column, Table } from '../components/table.tsx'
import { useCall } from '../hooks.ts'
import { previewText } from '../model/format.ts'
import type { Mesh } from '../model/mesh.ts'
import { Time, ValueDialog } from './job-parts.tsx'

type DialogProps = { job: JobDetails; of: ShownUnread; onClose(): void }

export function Unread({ mesh, job, unread }: { mesh: Mesh; job: JobDetails; unread: readonly ShownUnread[] }) {
  const [opened, setOpened] = useState<ShownUnread>()
  const dataButton = (of: ShownUnread) =>
    (of.data || of.truncated) && (
      <button type="button" class="step-outcome" aria-haspopup="dialog" onClick={() => setOpened(of)}>
        {of.data ? <code>{previewText(of.data)}</code> : 'Show data'}
      </button>
    )
  const columns: Column<ShownUnread>[] = [
    { title: 'Name', cell: ({ name }) => <span title={name}>{name}</span> },
    { title: 'ID', cell: ({ id }) => <span title={id}>{id}</span> },
    { title: 'Stored', cell: ({ storedAt }) => <Time mesh={mesh} at={storedAt} /> },
    { title: 'Data', kind: 'wrap', cell: dataButton }
  ]
  return (
    <Card title="Unread notifications">
      <Table
        rows={unread}
        keyOf={({ id }) => id}
        pageSize={25}
        columns={columns}
        empty={<Empty title="They cannot be read at present" />}
      />
      {opened && <UnreadDialog job={job} of={opened} onClose={() => setOpened(undefined)} />}
    </Card>
  )
}

function UnreadDialog({ job: { agent, id }, of, onClose }: DialogProps) {
  const from = useCall('jobUnread', { agent, id, notificationId: of.id }, Number.POSITIVE_INFINITY)
  return (
    <ValueDialog title={`Notification ${of.name}`} onClose={onClose}>
      <Loaded from={from}>
        {(unread) =>
          unread?.data ? (
            <pre>{previewText(unread.data)}</pre>
          ) : (
            <Empty title={unread ? 'This node cannot decode the data' : 'The record no longer has this notification'} />
          )
        }
      </Loaded>
    </ValueDialog>
  )
}
