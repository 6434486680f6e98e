import type { LogReport } from '../../../../protocols/monitoring/messages.ts'
import { clock } from '../model/format.ts'
import type { Mesh } from '../model/mesh.ts'
import { Badge, Empty } from './basics.tsx'
import { NodeLink } from './links.tsx'
import { Table } from './table.tsx'

/** Warnings and errors. Reports hold codes but no error messages, which could quote message data. */
export function LogTable({ mesh, logs }: { mesh: Mesh; logs: LogReport[] }) {
  const details = ({ agent, type, fields }: LogReport) =>
    Object.entries({ agent, type, ...fields })
      .filter(([, value]) => value !== undefined)
      .map(([name, value]) => `${name}: ${mesh.node(String(value))?.name ?? value}`)
      .join(', ')
  return (
    <Table
      rows={logs}
      keyOf={(log) => String(logs.indexOf(log))}
      pageSize={6}
      empty={<Empty title="No warnings or errors since the dashboard was opened" />}
      columns={[
        { title: 'Time', cell: ({ at }) => clock(at) },
        { title: 'Node', cell: ({ peer }) => <NodeLink mesh={mesh} peer={peer} /> },
        { title: 'Event', cell: ({ kind, level }) => <Badge tone={level === 'error' ? 'bad' : 'warn'}>{kind}</Badge> },
        { title: 'Code', cell: ({ code }) => <code>{code}</code> },
        {
          title: 'Details',
          kind: 'wrap',
          cell: (log) => (
            <>
              {details(log)}
              {log.kind === 'handler-failed' && <LogPointer mesh={mesh} log={log} />}
            </>
          )
        },
        { title: 'Count', number: ({ count }) => count }
      ]}
    />
  )
}

function LogPointer({ mesh, log: { peer, messageId } }: { mesh: Mesh; log: LogReport }) {
  return (
    <div class="muted">
      The error message is in the log of {mesh.nameOf(peer)}. Search for <code>{messageId ?? 'handler-failed'}</code>.
    </div>
  )
}
