/** The positions that the control plane keeps for subscriptions and queue groups. */

import { useState } from 'preact/hooks'
import type { PositionRecord } from '../../../../protocols/replicated-topics/messages.ts'
import type { Failure } from '../../api.ts'
import { call, failureOf } from '../client.ts'
import { Card, Empty, FailureNotice, Notice } from '../components/basics.tsx'
import { Confirmation } from '../components/confirmation.tsx'
import { NodeLinks } from '../components/links.tsx'
import { Table } from '../components/table.tsx'
import { useCall } from '../hooks.ts'
import { age, count, plural } from '../model/format.ts'
import { Time } from './job-parts.tsx'
import type { ViewProps } from './view.ts'

const POLL_MS = 5_000

export function Positions({ mesh, query }: Pick<ViewProps, 'mesh' | 'query'>) {
  const { value, failure, refresh } = useCall('positions', { filter: query.filter }, POLL_MS)
  const [chosen, setChosen] = useState<PositionRecord>()
  const [refusal, setRefusal] = useState<Failure>()
  if (value === undefined && (failure === undefined || failure.code === 'ERR_NO_CONSENSUS')) return null
  const { positions = [], total = 0 } = value ?? {}
  const shown = refusal ?? failure
  const close = (isConfirmed: boolean) => {
    setChosen(undefined)
    setRefusal(undefined)
    if (isConfirmed) call('deletePosition', chosen!).then(refresh, (error) => setRefusal(failureOf(error)))
  }
  const remove = (row: PositionRecord) => (
    <button type="button" disabled={row.members > 0} onClick={() => setChosen(row)}>
      Delete
    </button>
  )
  return (
    <Card title="Replicated positions">
      {shown && <FailureNotice failure={shown} />}
      {total > positions.length && (
        <Notice tone="neutral">
          Only the {count(positions.length)} of {count(total)} with the highest lag are loaded. Filter to find others.
        </Notice>
      )}
      <Table
        rows={positions}
        keyOf={({ agent, queue, name, pattern }) => JSON.stringify([agent, queue, name, pattern])}
        pageSize={10}
        empty={value && <Empty title={query.filter ? 'No position matches the filter' : 'No positions'} />}
        columns={[
          { title: 'Reader', sortBy: ownerOf, cell: ownerOf },
          { title: 'Name', sortBy: ({ name }) => name, cell: ({ name }) => name },
          { title: 'Topic', sortBy: ({ pattern }) => pattern, cell: ({ pattern }) => <code>{pattern}</code> },
          { title: 'Holder', cell: ({ holders }) => <NodeLinks mesh={mesh} peers={holders} limit={2} /> },
          { title: 'Lag', number: ({ lag }) => lag },
          { title: 'Oldest unread', number: (row) => row.oldestUnreadAge, format: (ms) => (ms ? age(ms) : '–') },
          {
            title: 'Last use',
            sortBy: (row) => row.lastUsedAt,
            cell: (row) => <Time mesh={mesh} at={row.lastUsedAt} />
          },
          { title: 'Actions', kind: 'number', cell: remove }
        ]}
      />
      {chosen && (
        <Confirmation title="Delete this position?" confirm="Delete position" isDangerous onClose={close}>
          {ownerOf(chosen)} loses its position {chosen.name} on <code>{chosen.pattern}</code>, with{' '}
          {plural(chosen.lag, 'unread publication')}.
        </Confirmation>
      )}
    </Card>
  )
}

function ownerOf({ agent, queue }: PositionRecord): string {
  return queue === undefined ? `Agent ${agent}` : `Queue group ${queue}`
}
